//! A bad value stays in its section, and is judged when it is used, whether or not it is valid TOML.

use rstest::rstest;

use super::write_private;
use crate::support::{Finished, Host, LockFiles};

/// A host whose file has the store, a hook, and then `text` from line 3 on.
fn host_with(text: &str) -> Host {
    let host = Host::new(LockFiles);
    let start = format!(
        "url = 'local:{}'\nnotify = 'touch sent'",
        host.locks.path().display()
    );
    write_private(&host.work.file("config"), format!("{start}\n{text}"));
    host
}

fn tasklock(host: &Host, args: &str) -> Finished {
    host.shell(&format!(
        "unset TASKLOCK_URL; tasklock --config config {args}"
    ))
    .run()
}

#[rstest]
#[case("late-after = 'soon'", 0)]
#[case("late-after = 6h", 0)]
#[case("late-after = 6h\r", 0)]
#[case("late-after = 6h # as in [lock.other]", 0)]
#[case("schedule = 0 2 * * *", 0)]
#[case("once-since = 'never'", 78)]
#[case("once-since = 01:00", 78)]
#[case("wait = 6h", 78)]
#[case("notify = true", 78)]
#[case("notify = http://127.0.0.1:1/sendMessage?chat_id=5", 78)]
#[case("notify = http://127.0.0.1:1/topic?tpl=yes&m={{.text}}", 78)]
#[case("notify = http://127.0.0.1:1/slack?wait=true&callback_url=x", 78)]
#[case("notify = send text=failed", 78)]
fn a_bad_value_affects_only_the_runs_of_its_lock(#[case] line: &str, #[case] code: i32) {
    let host = host_with(&format!("[lock.job]\n{line}\n[lock.other]\nslots = 2"));

    let other = tasklock(&host, "-q --name other -c 'test $TASKLOCK_SLOT = 0'");
    other.expect_code(0).expect_silent();
    tasklock(&host, "status job").expect_code(0);
    tasklock(&host, "stop job").expect_code(0);
    assert!(!host.work.file("sent").exists());

    tasklock(&host, "-q --name job true")
        .expect_code(code)
        .expect_in_stderr("config:4: ");
    assert!(host.work.file("sent").exists());
    tasklock(&host, "config").expect_error(78, "config:4: ");
}

#[rstest]
fn a_bad_url_never_selects_another_store(
    #[values(
        "url = redis://:sesame@127.0.0.1:1",
        "url = redis://:sesame==@127.0.0.1:1?db=1",
        "url = []",
        "url-file = /url"
    )]
    line: &str,
) {
    let host = host_with(&format!("[lock.job]\n{line}"));

    for args in ["--name job true", "status job"] {
        tasklock(&host, args)
            .expect_error(78, "config:4: url")
            .expect_not_printed("sesame");
    }
}

#[rstest]
#[case::header("[lock.third")]
#[case::unclosed_quote("wait = '6h")]
#[case::unknown_key("wiat = 6h")]
#[case::nested_table("[lock.job.report]")]
#[case::repeated_key("wait = '1h'\nwait = '2h'")]
#[case::swallowed_header("wait = 6h[lock.other]")]
#[case::swallowed_key("wait = 6h slots = 2")]
#[case::key_without_spaces("wait = 6hslots=2")]
#[case::key_after_a_query("notify = http://127.0.0.1:1/?id=5slots = 2")]
#[case::quoted_value_after_a_query("notify = http://127.0.0.1:1/?id=5wait='1h'")]
#[case::inside_a_string("reason = \"\"\"\nwait = \\q\n\"\"\"")]
fn any_other_mistake_fails_the_whole_file(#[case] text: &str) {
    let host = host_with(&format!("[lock.job]\nlate-after = 6h\n{text}"));

    tasklock(&host, "--name other true").expect_code(78);
}

#[test]
fn any_number_of_bad_lines_stay_in_their_sections() {
    let sections = (0..3000).map(|number| format!("[lock.job{number}]\nschedule = 0 2 * * *\n"));
    let host = host_with(&String::from_iter(sections));

    tasklock(&host, "--name other true")
        .expect_code(0)
        .expect_silent();
}
