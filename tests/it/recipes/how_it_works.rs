//! The examples and timelines in docs/how-it-works.md.

use std::time::Duration;

use tasklock::model::lease::{Lease, Timing};
use tasklock::sys::Tick;

use crate::docs::text;
use crate::recipes::shell::run_bash;
use crate::support::{Host, Redis};

/// The cleanup has to fit into the lease, so a long `--kill-after` without `--ttl` is a usage error.
#[test]
fn a_longer_cleanup_needs_both_options_that_the_guides_name() {
    let host = Host::new(Redis);
    let run = |options: &str| run_bash(&host, &format!("tasklock --name worker {options} -- true"));

    for page in ["docs/how-it-works.md", "docs/scripts.md"] {
        let page = text(page);
        let mut spans = page.split('`');
        let options = spans.find(|span| span.starts_with("--kill-after "));
        let options = options.unwrap();
        run(options).expect_code(0);

        let (without_ttl, _) = options.split_once(" --ttl ").unwrap();
        run(without_ttl).expect_code(64);
    }
}

#[test]
fn the_timeline_of_an_outage_matches_the_default_lease() {
    let timing = Timing::for_lease(Duration::from_secs(60), None, None).unwrap();
    let lease = Lease::new(timing, Tick(Duration::ZERO));
    let page = text("docs/how-it-works.md");

    for (time, signal) in [(lease.stop_at(), "SIGTERM"), (lease.kill_at(), "SIGKILL")] {
        let seconds = time.unwrap().0.as_secs_f64().round();
        let row = format!("| about {seconds} s | tasklock sends {signal} ");
        assert!(page.contains(&row), "{row}");
    }
}
