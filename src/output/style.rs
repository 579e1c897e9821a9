//! Decides whether and how to colour the output, and how wide its lines may be.

use std::env;
use std::io::{IsTerminal, stderr, stdout};

use anstyle::{AnsiColor, Style};

use crate::model::Assessment;
use crate::output::width::width_limit;

/// When to use colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum ColorMode {
    Auto,
    Always,
    Never,
}

/// What a piece of text means, which determines its colour. The variants are ordered by urgency, so
/// that a chart can show the worst of several runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tone {
    #[default]
    Plain,
    Heading,
    Faint,
    Good,
    Running,
    /// Neither a success nor a known failure, for example a run that left no result.
    Unclear,
    Bad,
}

impl Tone {
    pub fn of(assessment: Assessment) -> Tone {
        match assessment {
            Assessment::Success | Assessment::StepDone => Tone::Good,
            Assessment::Failure => Tone::Bad,
            Assessment::Crash => Tone::Unclear,
            Assessment::Stopped | Assessment::ScriptExited => Tone::Faint,
        }
    }

    /// The terminal style for this tone. The colours are legible on both light and dark
    /// backgrounds.
    fn style(self) -> Style {
        match self {
            Tone::Plain => Style::new(),
            Tone::Heading => Style::new().bold(),
            Tone::Faint => Style::new().dimmed(),
            Tone::Good => AnsiColor::Green.on_default(),
            Tone::Running => AnsiColor::Cyan.on_default(),
            Tone::Unclear => AnsiColor::Magenta.on_default().bold(),
            Tone::Bad => AnsiColor::Red.on_default().bold(),
        }
    }
}

/// Text that will be coloured after it has been measured and truncated. The default is empty text.
#[derive(Clone, Debug, Default)]
pub struct Styled {
    pub text: String,
    pub tone: Tone,
}

impl Styled {
    pub fn new(text: impl Into<String>, tone: Tone) -> Styled {
        Styled {
            text: text.into(),
            tone,
        }
    }

    pub fn plain(text: impl Into<String>) -> Styled {
        Styled::new(text, Tone::Plain)
    }

    /// Plain text, which is empty if `text` is `None`.
    pub fn optional(text: Option<String>) -> Styled {
        Styled::plain(text.unwrap_or_default())
    }
}

/// The properties of the display that a table or chart is rendered for.
#[derive(Clone, Copy, Debug)]
pub struct Screen {
    has_color: bool,
    max_width: Option<usize>,
    is_terminal: bool,
}

impl Screen {
    pub fn of_stdout(color: ColorMode) -> Screen {
        let has_color = match color {
            ColorMode::Auto => supports_color(&stdout()),
            ColorMode::Always => true,
            ColorMode::Never => false,
        };
        Screen {
            has_color,
            max_width: width_limit(),
            is_terminal: stdout().is_terminal(),
        }
    }

    /// Messages are never cut, so this screen has no width.
    pub fn of_stderr() -> Screen {
        Screen {
            has_color: supports_color(&stderr()),
            max_width: None,
            is_terminal: stderr().is_terminal(),
        }
    }

    /// A screen without colour, for tests.
    pub fn monochrome(max_width: Option<usize>, is_terminal: bool) -> Screen {
        Screen {
            has_color: false,
            max_width,
            is_terminal,
        }
    }

    /// Whether a person reads the output directly. Otherwise, a program may split it into fields.
    pub fn is_terminal(self) -> bool {
        self.is_terminal
    }

    /// How wide a line may be, or `None` if there is no limit.
    pub fn max_width(self) -> Option<usize> {
        self.max_width
    }

    /// Wraps `text` in the escape sequences for `tone`, if colour is enabled. Blank text is left
    /// alone, because its colour wouldn't show.
    pub fn paint(self, tone: Tone, text: &str) -> String {
        if !self.has_color || text.trim().is_empty() {
            return text.to_owned();
        }

        let style = tone.style();
        format!("{style}{text}{style:#}")
    }
}

fn supports_color(stream: &impl IsTerminal) -> bool {
    let is_disabled = env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());

    // If `TERM` is unset, we know nothing about the terminal, so assume that it has no colours.
    let terminal_has_color = env::var_os("TERM").is_some_and(|term| term != "dumb");
    stream.is_terminal() && terminal_has_color && !is_disabled
}
