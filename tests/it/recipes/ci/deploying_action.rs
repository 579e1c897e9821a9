//! The steps around a deployment that tasklock can't wrap.

use rstest::rstest;
use tasklock::text::duration::parse_duration;
use yaml_rust2::Yaml;

use super::{github_steps, in_build, runner};
use crate::recipes::manual::{block, yaml};
use crate::recipes::shell::run_bash;

fn job() -> Yaml {
    yaml(&block("docs/ci.md", "A deployment in an action"))["jobs"]["deploy"].clone()
}

#[rstest]
#[case("success", 0)]
#[case("failure", 1)]
#[case("cancelled", 1)]
fn the_lock_is_reserved_beyond_the_time_limit_and_records_the_status(
    #[case] status: &str,
    #[case] code: i32,
    #[values("", "tasklock --name outer -- ")] outer: &str,
) {
    let host = runner();
    let [first, last, release] = github_steps(&job()).try_into().unwrap();
    let step = |script: &str, build| {
        let script = script
            .replace("--wait 30m", "")
            .replace("exec ", &format!("exec {outer}"));
        in_build(&host, &script, build).env("STATUS", status).run()
    };
    let lock = || run_bash(&host, "tasklock status --json production").json();

    step(&first, 1).expect_code(0);

    // The action runs here.
    let limit = format!("{}m", job()["timeout-minutes"].as_i64().unwrap());
    let left_ms = lock()["holders"][0]["left_ms"].as_u64().unwrap();
    assert!(u128::from(left_ms) > parse_duration(&limit).unwrap().as_millis());
    step(&first, 2).expect_code(75);

    step(&last, 1).expect_code(code);
    step(&release, 1).expect_code(0);
    assert_eq!(lock()["last_success_at"].is_string(), status == "success");
    step(&first, 2).expect_code(0);
}

#[test]
fn the_status_is_recorded_whatever_it_is_but_only_if_the_first_got_the_lock() {
    let steps = job()["steps"].as_vec().unwrap().clone();
    let is_locking = |script: &str| script.contains("tasklock ");
    let first = steps
        .iter()
        .find(|step| step["run"].as_str().is_some_and(is_locking));
    let last = &steps[steps.len() - 2];

    let id = first.unwrap()["id"].as_str().unwrap();
    let condition = format!("always() && steps.{id}.outcome == 'success'");
    assert_eq!(last["if"].as_str(), Some(condition.as_str()));
    assert_eq!(last["env"]["STATUS"].as_str(), Some("${{ job.status }}"));
}

#[test]
fn a_pause_during_the_action_neither_fails_the_job_nor_keeps_the_lock() {
    let host = runner();
    let [first, last, release] = github_steps(&job()).try_into().unwrap();
    let step = |script: &str| in_build(&host, script, 1).env("STATUS", "success").run();

    step(&first).expect_code(0);
    run_bash(&host, "tasklock pause production 1h").expect_code(0);
    step(&last).expect_code(0);
    step(&release).expect_code(0);

    run_bash(
        &host,
        "tasklock resume production && tasklock status production",
    )
    .expect_code(0);
}

#[test]
fn the_jobs_of_a_matrix_take_turns_and_an_older_build_is_refused() {
    let host = runner();
    let [first, last, release] = github_steps(&job()).try_into().unwrap();
    let step = |script: &str, build, job| {
        let step = in_build(&host, &script.replace("--wait 30m", ""), build);
        step.env("JOB", job).env("STATUS", "success").run()
    };

    step(&first, 2, "eu").expect_code(0);
    step(&first, 2, "us").expect_code(75);
    step(&release, 2, "us").expect_code(0);
    host.expect_held("production");

    step(&last, 2, "eu").expect_code(0);
    step(&first, 1, "eu").expect_code(79);
    step(&first, 2, "us").expect_code(0);
}
