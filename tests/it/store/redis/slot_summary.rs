//! The summary that saves Redis from reading all slots of a large semaphore.

use rstest::rstest;
use tasklock::model::{Acquire, Loss, Refresh, Release, ReleaseReason};

use crate::store::{STATE_KEY, write_record};
use crate::support::store::{Client, FAILED, QUEUE, SUCCEEDED};
use crate::support::{Host, Redis, wait_until};

fn fill(host: &Host, slots: u32) -> Vec<Client> {
    let holders = (0..slots).map(|_| host.client("holder").slots(slots).holding());
    holders.collect()
}

fn summary(host: &Host) -> Option<String> {
    host.redis().text(&["HGET", STATE_KEY, "slot_summary"])
}

/// Takes `action`, and leaves the summary as it was.
fn without_updating_summary(host: &Host, action: impl FnOnce()) {
    let before = summary(host).unwrap();
    action();
    write_record(host.redis(), "slot_summary", &before);
}

/// How often the scripts list all slots during `action`.
fn complete_reads(host: &Host, action: impl FnOnce()) -> usize {
    let monitor = host.redis().monitor();
    action();
    let commands = monitor.in_scripts();
    commands.iter().filter(|name| *name == "HKEYS").count()
}

#[test]
fn only_a_lock_with_more_than_16_slots_has_a_summary() {
    for (slots, has_summary) in [(16, false), (17, true)] {
        let host = Host::new(Redis);
        let _holders = fill(&host, slots);

        host.client("late").slots(slots).expect_skipped();

        assert_eq!(summary(&host).is_some(), has_summary);
    }
}

/// The requests are repeated in case the summary lapses during a stall.
#[test]
fn a_grant_a_release_and_a_poll_behind_another_waiter_read_only_a_few_slots() {
    let host = Host::new(Redis);
    let run = || host.client("run").slots(30);
    let mut holders = fill(&host, 30);
    holders[0].finish(SUCCEEDED);

    wait_until!(complete_reads(&host, || drop(run().run_job(SUCCEEDED))) == 0);

    let _last_holder = run().holding();
    let [mut first, mut second] = [run().waiting(), run().waiting()];
    wait_until!({
        first.expect_still_waiting();
        complete_reads(&host, || second.expect_still_waiting()) == 0
    });
}

/// If the server falls a second behind, every run that is exiting repeats its release.
#[rstest]
fn a_repeated_release_of_an_idle_lock_reads_only_a_few_slots(
    #[values(SUCCEEDED, FAILED)] outcome: ReleaseReason,
) {
    let host = Host::new(Redis);
    let mut holders = fill(&host, 20);
    for holder in &mut holders {
        holder.finish(outcome.clone());
    }
    let series_length = holders[5].store.series_length();

    assert_eq!(complete_reads(&host, || holders[5].finish(outcome)), 0);

    assert_eq!(holders[5].store.series_length(), series_length);
    assert!(host.redis().number(&["PTTL", STATE_KEY]) > 0);
}

/// `stop --force` wakes all holders at once.
#[test]
fn a_holder_that_was_forced_out_reads_only_a_few_slots() {
    let host = Host::new(Redis);
    let mut holders = fill(&host, 20);
    host.client("admin").force_unlock();

    let reads = complete_reads(&host, || {
        assert_eq!(holders[5].refresh(), Refresh::Lost(Loss::Freed));
        assert_eq!(holders[5].release(FAILED), Release::Lost(Loss::Freed));
    });

    assert_eq!(reads, 0);
    assert!(host.redis().number(&["PTTL", STATE_KEY]) > 0);
}

/// A restart wakes all holders at once, and the summary is lost with the other records.
#[test]
fn after_a_data_loss_the_renewals_and_releases_read_only_a_few_slots() {
    let host = Host::new(Redis);
    let mut holders = fill(&host, 20);
    host.redis().command(&["FLUSHALL"]);

    let by_renewals = complete_reads(&host, || {
        for holder in &mut holders {
            assert_eq!(holder.refresh(), Refresh::Retaken);
        }
    });
    let by_releases = complete_reads(&host, || {
        for holder in &mut holders[..19] {
            holder.finish(SUCCEEDED);
        }
    });

    assert_eq!((by_renewals, by_releases), (0, 0));
    assert_eq!(holders[19].status().held().count(), 1);
}

/// Holders that exit before their next renewal find no slot held, although the lock isn't idle.
#[test]
fn after_a_data_loss_the_releases_of_forgotten_holders_read_only_a_few_slots() {
    let host = Host::new(Redis);
    let mut holders = fill(&host, 20);
    host.redis().command(&["FLUSHALL"]);

    let reads = complete_reads(&host, || {
        for holder in &mut holders {
            holder.finish(SUCCEEDED);
        }
    });

    assert_eq!(reads, 0);
    assert_eq!(
        host.redis().text(&["HGET", STATE_KEY, "runs"]).unwrap(),
        "20"
    );
}

#[test]
fn a_waiter_that_gives_up_records_its_blocker_even_if_slot_0_is_free() {
    let host = Host::new(Redis);
    let mut holders = fill(&host, 20);
    let mut writer = host.client("writer").waiting();
    holders[0].finish(SUCCEEDED);

    writer.release(ReleaseReason::Skipped);

    let record = host
        .redis()
        .text(&["HGET", STATE_KEY, "participant:writer"])
        .unwrap();
    assert!(record.contains(r#""by":"holder""#), "{record}");
}

#[test]
fn a_token_keeps_its_slot_when_a_lower_one_is_free() {
    let host = Host::new(Redis);
    let mut holders = fill(&host, 20);
    let acquire = || {
        let command = host.tasklock("acquire job --slots 30 --ttl 1h --token 12345678");
        command.run().expect_code(0);
    };
    acquire();
    holders[1].finish(SUCCEEDED);
    holders[2].finish(SUCCEEDED);

    acquire();

    assert_eq!(holders[0].status().held().count(), 19);
}

#[test]
fn the_records_expire_after_the_last_release_even_if_the_summary_shows_holders() {
    let host = Host::new(Redis);
    let mut holders = fill(&host, 20);
    without_updating_summary(&host, || {
        for holder in &mut holders[..18] {
            holder.finish(SUCCEEDED);
        }
    });

    holders[18].finish(SUCCEEDED);
    assert_eq!(host.redis().number(&["PTTL", STATE_KEY]), -1);

    holders[19].finish(SUCCEEDED);
    assert!(host.redis().number(&["PTTL", STATE_KEY]) > 0);
}

#[test]
fn a_nested_run_jumps_the_queue_even_if_the_summary_shows_no_free_slot() {
    let host = Host::new(Redis);
    let mut holders = fill(&host, 20);
    let _writer = host.client("writer").waiting();
    without_updating_summary(&host, || holders[18].finish(SUCCEEDED));

    let mut nested = host.client("nested").slots(20).nested_in(&holders[5]);
    let reply = nested.request(QUEUE);

    assert!(matches!(reply, Acquire::Granted(_)), "{reply:?}");
}

#[test]
fn a_run_behind_a_killed_waiter_does_not_sleep_on_the_word_of_the_summary() {
    let host = Host::new(Redis);
    let mut holders = fill(&host, 20);
    without_updating_summary(&host, || holders[18].finish(SUCCEEDED));
    host.redis()
        .command(&["ZADD", "{task_lock:job}:queue", "1", "killed"]);

    match host.client("next").slots(20).request(QUEUE) {
        Acquire::Queued(queued) => assert_eq!(queued.retry_in.as_millis(), 1),
        // The summary has lapsed during a stall.
        reply => assert!(matches!(reply, Acquire::Granted(_)), "{reply:?}"),
    }
}
