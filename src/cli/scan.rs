//! The one pass over the arguments that clap doesn't make.
//!
//! clap decides whether a command line is valid and what it means. However, it stops at the first
//! mistake and forgets repeated options, so it can't answer these questions:
//!
//! - Which options does an invalid command line have? A run has to overwrite its `--report` and
//!   call its hook whatever the mistake is. `--name` and `--config` help to find them, `--dry-run`
//!   turns them off, and `--log-format`, `--token` and `--help` affect the message.
//! - Where is the first operand? It may be a subcommand, which decides the syntax for clap.
//! - Was an option such as `--name` repeated, or does an option of the job follow `-c`?
//!
//! The scan only tells options, values and operands apart. It checks nothing, and never fails.

use std::ffi::{OsStr, OsString};
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;

use clap::Arg;

use super::options::COMMAND;
use crate::sys::spawn::find_program;

/// The arguments that were given to tasklock itself, in their original order.
#[derive(Debug, Default)]
pub(super) struct Scan {
    options: Vec<FoundOption>,
    /// For a run, this is only the program, because the program's arguments aren't scanned.
    operands: Vec<Operand>,
    /// How many options precede the first unknown option, if there is one.
    first_unknown: Option<usize>,
    has_double_dash: bool,
    may_have_option_of_job: bool,
    /// The positions of the arguments that make up each known long option, even if it lacks its value.
    spans: Vec<(clap::Id, Range<usize>)>,
}

#[derive(Debug)]
pub(super) struct FoundOption {
    pub id: clap::Id,
    /// An option that takes no value has the value `true`.
    pub value: OsString,
}

#[derive(Debug)]
pub(super) struct Operand {
    /// The index in the arguments.
    pub position: usize,
    pub value: OsString,
    pub follows_double_dash: bool,
}

/// What to assume about an unknown option.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unknown {
    TakesValue,
    IsFlag,
}

impl Scan {
    /// Scans `args` for the options in `definition`, which has to be built.
    pub fn new(definition: &clap::Command, args: &[OsString]) -> Scan {
        // In `--unknown WORD --report FILE`, WORD may be the program and FILE one of its files, which
        // we must not overwrite. So WORD counts as a value only if there is no such program, and
        // the command then turns out to begin at `--` or `-c`.
        let scan = Scanner::run(definition, args, Unknown::TakesValue);
        let has_shell_text = scan.has(COMMAND.key) && scan.operands.is_empty();
        if !scan.has_unknown_option() || scan.has_double_dash || has_shell_text {
            return scan;
        }
        Scanner::run(definition, args, Unknown::IsFlag)
    }

    pub fn options(&self) -> &[FoundOption] {
        &self.options
    }

    pub fn options_before_unknown(&self) -> &[FoundOption] {
        &self.options[..self.first_unknown.unwrap_or(self.options.len())]
    }

    pub fn operands(&self) -> &[Operand] {
        &self.operands
    }

    /// The value of each occurrence of the option `id`.
    pub fn values(&self, id: &str) -> Vec<&OsStr> {
        let found = self.options.iter().filter(|option| option.id == id);
        found.map(|option| option.value.as_os_str()).collect()
    }

    pub fn has(&self, id: &str) -> bool {
        self.options.iter().any(|option| option.id == id)
    }

    /// Where each occurrence of the long option `id` is, together with its value if it has one.
    pub fn spans(&self, id: &str) -> Vec<Range<usize>> {
        let spans = self.spans.iter().filter(|(option, _)| option == id);
        spans.map(|(_, span)| span.clone()).collect()
    }

    pub fn has_command(&self) -> bool {
        !self.operands.is_empty() || self.has(COMMAND.key)
    }

    /// Whether the command is given by `-c`, or directly after `--`.
    pub fn has_explicit_command(&self) -> bool {
        match self.operands.first() {
            Some(program) => program.follows_double_dash,
            None => self.has(COMMAND.key),
        }
    }

    /// Whether a short option, `--help` or `--version` follows `-c TEXT`. Most programs have such options,
    /// so it may be meant for the job, as in `-c ./prune -n`.
    pub fn may_have_option_of_job(&self) -> bool {
        self.may_have_option_of_job
    }

    pub fn has_different_values(&self, id: &str) -> bool {
        self.values(id).windows(2).any(|pair| pair[0] != pair[1])
    }

    pub fn has_unknown_option(&self) -> bool {
        self.first_unknown.is_some()
    }
}

struct Scanner<'a> {
    definition: &'a clap::Command,
    remaining: &'a [OsString],
    unknown: Unknown,
    scan: Scan,
}

impl<'a> Scanner<'a> {
    fn run(definition: &'a clap::Command, args: &'a [OsString], unknown: Unknown) -> Scan {
        let stops_at_operand = definition
            .get_positionals()
            .any(Arg::is_trailing_var_arg_set);
        let mut scanner = Scanner {
            definition,
            remaining: args,
            unknown,
            scan: Scan::default(),
        };

        while let Some(arg) = scanner.remaining.split_off_first() {
            let position = args.len() - scanner.remaining.len() - 1;
            if is_option(arg) && !scanner.scan.has_double_dash {
                match &arg.as_bytes()[1..] {
                    b"-" => scanner.scan.has_double_dash = true,
                    [b'-', long @ ..] => {
                        if let Some(option) = scanner.read_long(long) {
                            let end = args.len() - scanner.remaining.len();
                            scanner
                                .scan
                                .spans
                                .push((option.get_id().clone(), position..end));
                        }
                    }
                    letters => scanner.read_short(letters),
                }
                continue;
            }

            scanner.scan.operands.push(Operand {
                position,
                value: arg.clone(),
                follows_double_dash: scanner.scan.has_double_dash,
            });
            if stops_at_operand {
                break;
            }
        }
        scanner.scan
    }

    /// Reads `wait` or `wait=5m`, and returns the option unless it is unknown.
    fn read_long(&mut self, text: &'a [u8]) -> Option<&'a Arg> {
        let mut parts = text.splitn(2, |byte| *byte == b'=');
        let name = parts.next();
        if matches!(name, Some(b"help" | b"version")) {
            self.scan.may_have_option_of_job |= self.scan.has(COMMAND.key);
        }

        let mut options = self.definition.get_arguments();
        let option = options.find(|option| option.get_long().map(str::as_bytes) == name);
        self.record(option, parts.next());
        option
    }

    /// Reads a group of short options, such as `qw`, `qw5m` or `qw=5m`.
    fn read_short(&mut self, mut letters: &'a [u8]) {
        self.scan.may_have_option_of_job |= self.scan.has(COMMAND.key);

        while let Some(&letter) = letters.split_off_first() {
            let mut options = self.definition.get_arguments();
            let option = options.find(|option| has_letter(option, letter.into()));

            if option.is_none_or(takes_value) && !letters.is_empty() {
                self.record(option, Some(letters.strip_prefix(b"=").unwrap_or(letters)));
                return;
            }
            self.record(option, None);
        }
    }

    /// Records an `option`, which is `None` if it is unknown. The value is either `attached` to the
    /// option's name, or is the next argument.
    fn record(&mut self, option: Option<&Arg>, attached: Option<&'a [u8]>) {
        let needs_value = match option {
            Some(option) => takes_value(option),
            None => self.unknown == Unknown::TakesValue && !self.is_at_program(),
        };
        let value = if needs_value {
            attached
                .map(OsStr::from_bytes)
                .or_else(|| self.next_value())
        } else {
            attached.is_none().then_some(OsStr::new("true"))
        };

        let Some(option) = option else {
            self.scan
                .first_unknown
                .get_or_insert(self.scan.options.len());
            return;
        };
        if let Some(value) = value {
            self.scan.options.push(FoundOption {
                id: option.get_id().clone(),
                value: value.to_owned(),
            });
        }
    }

    fn is_at_program(&self) -> bool {
        let next = self.remaining.first();
        next.is_some_and(|arg| find_program(arg).is_ok())
    }

    fn next_value(&mut self) -> Option<&'a OsStr> {
        if is_option(self.remaining.first()?) {
            return None;
        }
        self.remaining.split_off_first().map(OsString::as_os_str)
    }
}

fn is_option(arg: &OsStr) -> bool {
    matches!(arg.as_bytes(), [b'-', _, ..])
}

fn takes_value(option: &Arg) -> bool {
    option.get_action().takes_values()
}

fn has_letter(option: &Arg, letter: char) -> bool {
    let aliases = option.get_all_short_aliases().unwrap_or_default();
    option.get_short() == Some(letter) || aliases.contains(&letter)
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use clap::builder::OsStringValueParser;
    use clap::parser::ValueSource;
    use clap::{ArgMatches, Id};
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::select;
    use proptest::test_runner::TestRunner;

    use super::*;
    use crate::cli::options::RunOption;
    use crate::cli::{Syntax, options};

    const VALUES: &[&str] = &["a", "5m", "", "-", "=", "a=b", "=a", "a -q", "echo", "--"];

    /// The real options, but with any value, because the scan doesn't check values.
    fn definition(subcommand: &str) -> clap::Command {
        let syntax = Syntax::subcommand(subcommand).unwrap_or_else(Syntax::run);
        let mut definition = syntax.definition().clone().mut_args(|arg| {
            if takes_value(&arg) {
                arg.value_parser(OsStringValueParser::new())
            } else {
                arg
            }
        });
        definition.build();
        definition
    }

    /// An option in any of its spellings, or an operand.
    fn piece(definition: &clap::Command) -> impl Strategy<Value = Vec<String>> + use<> {
        let mut longs = Vec::new();
        let mut shorts = Vec::new();
        for option in definition.get_arguments() {
            longs.extend(option.get_long().map(|name| format!("--{name}")));
            shorts.extend(option.get_short());
            shorts.extend(option.get_all_short_aliases().unwrap_or_default());
        }

        let group =
            vec(select(shorts), 1..3).prop_map(|group| format!("-{}", String::from_iter(group)));
        let option = prop_oneof![2 => select(longs), 1 => group];
        (option, select(VALUES), 0..6).prop_map(|(option, value, form)| match form {
            0 => vec![option],
            1 => vec![value.to_owned()],
            2 => vec![format!("{option}{value}")],
            3 => vec![format!("{option}={value}")],
            _ => vec![option, value.to_owned()],
        })
    }

    fn given<'a>(matches: &'a ArgMatches, id: &Id) -> Vec<&'a OsStr> {
        if matches.value_source(id.as_str()) != Some(ValueSource::CommandLine) {
            return Vec::new();
        }
        Vec::from_iter(matches.get_raw(id.as_str()).unwrap())
    }

    fn expect_agreement(definition: &clap::Command, scan: &Scan, matches: &ArgMatches) {
        assert!(!scan.has_unknown_option());

        // clap forgets an option that its alternative has overridden.
        let is_overridden = |id: &Id| {
            let choice = options::find(id.as_str()).map(RunOption::choice);
            let alternatives = options::all().filter(|other| Some(other.choice()) == choice);
            alternatives.filter(|other| scan.has(other.key)).count() > 1
        };

        let mut operands = Vec::new();
        for arg in definition.get_arguments() {
            let id = arg.get_id();
            let given = given(matches, id);
            if arg.is_trailing_var_arg_set() {
                operands.extend(given.first().copied());
            } else if arg.is_positional() {
                operands.extend(given);
            } else if takes_value(arg) && !is_overridden(id) {
                assert_eq!(scan.values(id.as_str()).last(), given.last(), "{id}");
            } else if !is_overridden(id) {
                assert_eq!(scan.has(id.as_str()), !given.is_empty(), "{id}");
            }
        }

        let scanned = scan.operands().iter().map(|operand| &*operand.value);
        assert_eq!(Vec::from_iter(scanned), operands);
    }

    #[test]
    fn the_scan_agrees_with_clap_on_every_line_that_clap_accepts() {
        for (subcommand, start) in [("run", "--name=a"), ("status", "a"), ("stop", "a")] {
            let definition = definition(subcommand);
            let parser = RefCell::new(definition.clone());
            let config = ProptestConfig {
                cases: 300,
                max_global_rejects: 10_000,
                ..ProptestConfig::default()
            };

            let check = |pieces: Vec<Vec<String>>| {
                let args = [vec![start.to_owned()], pieces.concat()].concat();
                let args = Vec::from_iter(args.into_iter().map(OsString::from));
                let Ok(matches) = parser.borrow_mut().try_get_matches_from_mut(&args) else {
                    return Err(TestCaseError::reject("clap refuses the line"));
                };
                expect_agreement(&definition, &Scan::new(&definition, &args), &matches);
                Ok(())
            };
            TestRunner::new(config)
                .run(&vec(piece(&definition), 1..5), check)
                .unwrap();
        }
    }
}
