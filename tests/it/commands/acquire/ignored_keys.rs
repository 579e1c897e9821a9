//! Keys in a lock's section that only apply to a run.

use rstest::rstest;

use super::bash;
use crate::support::{Host, LockFiles, Redis, Store};

#[rstest]
#[case(LockFiles, "--while $$")]
#[case(Redis, "--while $$")]
#[case(Redis, "--ttl 1m")]
fn acquire_warns_that_it_ignores_the_schedule_of_its_lock(
    #[case] store: Store,
    #[case] mode: &str,
) {
    let host = Host::new(store);
    let config = "[lock.job]\nschedule = '1h'\n[lock.quiet]\nschedule = '1h'";
    host.work.write("config.toml", config);
    let acquire = |args: &str| {
        let script = format!("tasklock acquire --config config.toml {args} {mode} >token; exit");
        bash(&host, &script).run()
    };

    acquire("job")
        .expect_code(0)
        .expect_in_stderr("schedule: acquire ignores this key");
    acquire("quiet -q").expect_code(0).expect_silent();
    acquire("other").expect_code(0).expect_silent();
}
