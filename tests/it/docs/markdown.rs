//! Formats generated sections for `docs/reference.md`.

use super::generated::{Block, Format, mark_code};

pub(super) const FORMAT: Format = Format {
    opening: ("<!-- generated: ", " -->"),
    closing: "<!-- end -->",
    render: |blocks| {
        let rendered = blocks.iter().map(render).filter(|text| !text.is_empty());
        let rendered = Vec::from_iter(rendered);
        format!("\n{}\n\n", rendered.join("\n\n"))
    },
};

fn render(block: &Block) -> String {
    match block {
        Block::Heading(title) => format!("### {title}"),
        Block::Usage(usage) => format!("Usage: `{usage}`"),
        Block::Paragraph(text) => mark_code(text),
        Block::Argument(synopsis, paragraphs) => {
            let paragraphs: Vec<_> = paragraphs.iter().map(|text| mark_code(text)).collect();
            format!("#### `{synopsis}`\n\n{}", paragraphs.join("\n\n"))
        }
        Block::Table([term_title, meaning_title], rows) => {
            let mut table = format!("| {term_title} | {meaning_title} |\n|---|---|");
            for (term, meaning) in rows {
                table += &format!("\n| `{term}` | {} |", mark_code(meaning));
            }
            table
        }
        // The guides have fuller examples.
        Block::Examples(_) => String::new(),
    }
}
