//! Converts Markdown to the roff of a man page.
//!
//! | Markdown | Man page |
//! |---|---|
//! | `#` | A section |
//! | `##` and `###` | A subsection |
//! | `####` | An option, under which everything up to the next heading is indented |
//! | A table | A list with an entry for each row, because a terminal is too narrow for long cells |
//! | A link | Its text, followed by the target's file name unless the man page includes that file |

use pulldown_cmark::{Event, HeadingLevel, LinkType, Options, Parser, Tag, TagEnd};
use rstest::rstest;

/// Panics at any Markdown that it can't convert, so that no text is silently lost.
pub(super) fn from_markdown(markdown: &str, included_files: &[&str]) -> String {
    let mut converter = Converter {
        events: Parser::new_ext(markdown, Options::ENABLE_TABLES),
        included_files,
        lines: Vec::new(),
        is_in_option: false,
    };
    while let Some(event) = converter.events.next() {
        converter.block(event);
    }
    converter.close_option();
    converter.lines.join("\n") + "\n"
}

struct Converter<'a> {
    events: Parser<'a>,
    included_files: &'a [&'a str],
    lines: Vec<String>,
    is_in_option: bool,
}

impl Converter<'_> {
    fn block(&mut self, event: Event<'_>) {
        match event {
            Event::Start(Tag::Heading { level, .. }) => self.heading(level),
            Event::Start(Tag::Paragraph) => {
                self.start_paragraph();
                let text = self.inline('R');
                self.text(&text);
            }
            Event::Start(Tag::CodeBlock(_)) => self.code_block(),
            Event::Start(Tag::List(first_number)) => self.list(first_number),
            Event::Start(Tag::Table(_)) => self.table(),
            Event::Start(Tag::HtmlBlock) | Event::End(TagEnd::HtmlBlock) => {}
            Event::Html(html) if html.starts_with("<!--") => {}
            other => panic!("cannot convert {other:?} after {:?}", self.lines.last()),
        }
    }

    fn heading(&mut self, level: HeadingLevel) {
        self.close_option();
        let title = self.inline('R');
        match level {
            HeadingLevel::H1 => self.request(&format!(".SH {title}")),
            HeadingLevel::H2 | HeadingLevel::H3 => self.request(&format!(".SS {title}")),
            _ => {
                self.start_paragraph();
                self.text(&title);
                self.request(".RS 4");
                self.is_in_option = true;
            }
        }
    }

    fn close_option(&mut self) {
        if self.is_in_option {
            self.request(".RE");
            self.is_in_option = false;
        }
    }

    /// A heading or an option has already started its first paragraph.
    fn start_paragraph(&mut self) {
        let previous = self.lines.last().and_then(|line| line.get(..3));
        if !matches!(previous, Some(".SH" | ".SS" | ".RS")) {
            self.request(".PP");
        }
    }

    fn code_block(&mut self) {
        self.request(".IP \"\" 4");
        self.request(".EX");
        while let Some(Event::Text(code)) = self.events.next() {
            for line in code.lines() {
                self.text(&escape_code(line));
            }
        }
        self.request(".EE");
    }

    fn list(&mut self, mut number: Option<u64>) {
        while let Some(Event::Start(Tag::Item)) = self.events.next() {
            match number {
                Some(number) => self.request(&format!(".IP {number}. 4")),
                None => self.request(".IP \\(bu 2"),
            }
            let text = self.inline('R');
            self.text(&text);
            number = number.map(|number| number + 1);
        }
    }

    fn table(&mut self) {
        let titles = self.row().unwrap();
        while let Some(cells) = self.row() {
            self.request(".TP 4");
            self.text(&cells[0]);

            for (column, cell) in cells.iter().enumerate().skip(1) {
                if column > 1 {
                    self.request(".br");
                }
                match titles[column].as_str() {
                    "Meaning" | "What happens" => self.text(cell),
                    title => self.text(&format!("{title}: {cell}")),
                }
            }
        }
    }

    /// The cells of the next row, or `None` at the end of the table.
    fn row(&mut self) -> Option<Vec<String>> {
        if self.events.next()? == Event::End(TagEnd::Table) {
            return None;
        }

        let mut cells = Vec::new();
        while let Some(Event::Start(Tag::TableCell)) = self.events.next() {
            cells.push(self.inline('R'));
        }
        Some(cells)
    }

    /// Converts the rest of the current element, whose text is set in `font`.
    fn inline(&mut self, font: char) -> String {
        let mut roff = String::new();
        while let Some(event) = self.events.next() {
            roff += &match event {
                Event::End(_) => break,
                Event::Text(text) => escape(&text).replace(" - ", " \\- "),
                Event::SoftBreak => " ".to_owned(),
                Event::Code(code) => format!("\\fB{}\\f{font}", escape_code(&code)),
                Event::Start(Tag::Strong) => format!("\\fB{}\\f{font}", self.inline('B')),
                Event::Start(Tag::Emphasis) => format!("\\fI{}\\f{font}", self.inline('I')),
                Event::Start(Tag::Link {
                    link_type: LinkType::Inline,
                    dest_url,
                    ..
                }) => self.link(&dest_url, font),
                other => panic!("cannot convert {other:?} after {:?}", self.lines.last()),
            };
        }
        roff
    }

    fn link(&mut self, target: &str, font: char) -> String {
        let text = self.inline(font);
        let file = target.split('#').next().unwrap();

        // Whoever reads a man page looks up options in tasklock(1).
        if file.is_empty() || file == "reference.md" || self.included_files.contains(&file) {
            return text;
        }
        format!("{text} [{}]", escape_code(file))
    }

    fn request(&mut self, line: &str) {
        self.lines.push(line.to_owned());
    }

    /// roff would take a line that starts with a dot or an apostrophe for a request.
    fn text(&mut self, line: &str) {
        let guard = if line.starts_with(['.', '\'']) {
            "\\&"
        } else {
            ""
        };
        self.lines.push(format!("{guard}{line}"));
    }
}

fn escape(text: &str) -> String {
    let escape_character = |character: char| match character {
        '\\' => "\\e".to_owned(),
        _ if character.is_ascii() => character.to_string(),
        _ => format!("\\[u{:04X}]", u32::from(character)),
    };
    text.chars().map(escape_character).collect()
}

/// Keeps groff from turning ASCII punctuation into typographic characters, which a reader could not
/// paste into a shell.
fn escape_code(code: &str) -> String {
    escape(code)
        .replace('-', "\\-")
        .replace('\'', "\\(aq")
        .replace('`', "\\(ga")
        .replace('^', "\\(ha")
        .replace('~', "\\(ti")
}

#[rstest]
#[case::leading_dot("```\n./job -c '~'\n```", r"\&./job \-c \(aq\(ti\(aq")]
#[case::backslash_and_unicode(r"`\n…`", r"\fB\en\[u2026]\fR")]
#[case::code_in_emphasis("*a `b` c*", r"\fIa \fBb\fI c\fR")]
#[case::links("[a](in.md#a), [b](out.md#b)", "a, b [out.md]")]
#[case::table("|A|Meaning|C|\n|-|-|-|\n|a|b|c|", ".TP 4\na\nb\n.br\nC: c\n")]
#[case::numbers("1. a\n2. b", ".IP 2. 4\nb\n")]
#[case::option("#### a\nb\n\nc\n## d", "a\n.RS 4\nb\n.PP\nc\n.RE\n.SS d\n")]
fn the_conversion_keeps_the_text_and_its_structure(#[case] markdown: &str, #[case] expected: &str) {
    let roff = from_markdown(markdown, &["in.md"]);

    assert!(roff.contains(expected), "{roff}");
}
