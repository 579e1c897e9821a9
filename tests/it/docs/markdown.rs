//! Finds the links and the sections of a Markdown page.

use std::ops::Range;

use pulldown_cmark::{Event, HeadingLevel, Options, Parser, Tag};

use super::slug;

/// The targets of all links and images.
pub(super) fn links(page: &str) -> Vec<String> {
    let targets = Parser::new_ext(page, Options::ENABLE_TABLES).filter_map(|event| match event {
        Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => Some(dest_url),
        _ => None,
    });
    targets.map(|target| target.to_string()).collect()
}

/// The text below the heading with this `anchor`, including its subsections.
pub(super) fn section<'a>(page: &'a str, anchor: &str) -> Option<&'a str> {
    let mut headings = headings(page);
    let (level, heading) = headings.find(|(_, range)| slug(&page[range.clone()]) == anchor)?;
    let next = headings.find(|(next_level, _)| *next_level <= level);

    let end = next.map_or(page.len(), |(_, range)| range.start);
    Some(&page[heading.end..end])
}

fn headings(page: &str) -> impl Iterator<Item = (HeadingLevel, Range<usize>)> {
    let events = Parser::new(page).into_offset_iter();
    events.filter_map(|(event, range)| match event {
        Event::Start(Tag::Heading { level, .. }) => Some((level, range)),
        _ => None,
    })
}
