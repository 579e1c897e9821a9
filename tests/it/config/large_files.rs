//! The work of reading a configuration file grows linearly with its size.
//!
//! These tests compare the CPU time for two sizes, so they depend neither on the machine's speed nor on
//! its load.

use rstest::rstest;

use crate::support::{Host, LockFiles, Scratch};

const MAX_BYTES: usize = 1 << 20;

/// The ratio of the two sizes. A quadratic reader would need 1,024 times as long for the large file.
const GROWTH: usize = 32;

/// How much more CPU time each byte of the large file may take.
const TOLERANCE: usize = 4;

/// Repeats `unit` between `start` and `end`, with a serial number in place of each `%`.
fn fill([start, unit, end]: [&str; 3], bytes: usize) -> String {
    let mut text = start.to_owned();
    for number in 0.. {
        let next = unit.replace('%', &number.to_string());
        if text.len() + next.len() + end.len() > bytes {
            break;
        }
        text += &next;
    }
    text + end
}

#[rstest]
#[case::one_broken_line(["late-after = ", "abcdefg=", ""], 0)]
#[case::one_unquoted_url(["[lock.other]\nnotify = https://chat/?", "wait=true&", ""], 0)]
#[case::one_word_of_urls(["# ", "redis://example,", ""], 0)]
#[case::one_unknown_key(["", "k", " = 1"], 78)]
#[case::one_list(["[lock.job]\nsuccess-codes = [", "       24,", "]"], 0)]
#[case::many_comments(["", "# url = 'redis://host-%'\n", ""], 0)]
#[case::many_sections(["", "[lock.nightly-job-%]\nttl = '1m'\n", ""], 0)]
#[case::many_bad_values(["", "[lock.nightly-job-%]\nlate-after = 6h\n", ""], 0)]
#[case::many_repeated_keys(["", "[lock.job-%]\nschedule = '1h'\nschedule = '2h'\n", ""], 0)]
#[case::many_repeated_sections(["", "[lock.nightly-job]\nttl = '1m'\n", ""], 78)]
#[case::many_unknown_keys(["", "an-option-of-some-other-program-% = 'with a value'\n", ""], 78)]
#[case::many_syntax_errors(["", "[lock.nightly-job-%\nttl = '1m\n", ""], 78)]
#[ignore = "slow"]
fn the_cpu_time_grows_linearly_up_to_the_size_limit(#[case] shape: [&str; 3], #[case] code: i32) {
    let host = Host::new(LockFiles);
    // Only a file that others can read is searched for passwords.
    let public = Scratch::world_readable();
    let run = |prefix: &str, bytes| {
        host.command("bash")
            .args(["-c", &format!("{prefix} tasklock --name job true")])
            .env(
                "TASKLOCK_CONFIG",
                public.write("config.toml", fill(shape, bytes)),
            )
            .run()
    };

    let small = run("TIMEFORMAT='%U %S'; time", MAX_BYTES / GROWTH);
    let times = small.expect_code(code).stderr.lines().last().unwrap();
    let seconds: f64 = times
        .split(' ')
        .map(|time| time.parse::<f64>().unwrap())
        .sum();

    // The kernel kills a run that exceeds this limit.
    let limit = (seconds * (GROWTH * TOLERANCE) as f64).ceil() + 1.0;
    run(&format!("ulimit -t {limit} &&"), MAX_BYTES)
        .expect_code(code)
        .expect_not_printed("larger than");
}

#[test]
fn a_repeated_key_is_traced_to_its_own_section_among_many() {
    let host = Host::new(LockFiles);
    let section = "[lock.job-%]\nschedule = '1h'\nschedule = '2h'\n";
    let config = host
        .work
        .write("config.toml", fill(["", section, ""], 1000));

    host.tasklock("--name job-10 true")
        .env("TASKLOCK_CONFIG", config)
        .run()
        .expect_warning(":33: schedule: duplicate key \"schedule\", which line 32 has too");
}
