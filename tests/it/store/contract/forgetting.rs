//! `tasklock forget`: what is recorded of a free lock is deleted.

use tasklock::model::{Acquire, Forget, Skip};
use tasklock::store::Location;

use crate::support::store::{Client, FAILED, SUCCEEDED, TIMEOUT, TRY, TTL};

promises! {
    [local redis redis_cluster]
    only_the_fence_of_a_forgotten_lock_remains
    a_lock_that_is_held_is_not_forgotten
    a_lock_for_which_others_wait_is_not_forgotten
}

#[track_caller]
fn forget(at: &Location) -> Forget {
    let mut run = Client::new(at, "admin");
    run.store.admin().forget(&run.claim.name, TIMEOUT).unwrap()
}

fn only_the_fence_of_a_forgotten_lock_remains(at: &Location) {
    let daily = || {
        let mut run = Client::new(at, "a");
        run.claim.once_key = Some("v1".to_owned());
        run.claim.once_per = Some(TTL);
        run.claim.min_hold = TTL;
        run
    };
    let mut run = daily();
    let first = run.acquire();
    run.finish(SUCCEEDED);
    assert!(matches!(
        daily().request(TRY),
        Acquire::Skipped(Skip::DoneInPeriod)
    ));
    assert_eq!(forget(at), Forget::KeyForgotten);
    assert!(!run.status().is_recorded());
    assert!(
        crate::support::store::list(run.store.admin())
            .unwrap()
            .is_empty()
    );
    assert_eq!(run.history(), []);
    assert!(daily().acquire().fence > first.fence);
    let mut never_used = Client::new(at, "b");
    never_used.claim.name = "other".parse().unwrap();
    assert_eq!(
        never_used
            .store
            .admin()
            .forget(&never_used.claim.name, TIMEOUT)
            .unwrap(),
        Forget::Forgotten
    );
}

fn a_lock_that_is_held_is_not_forgotten(at: &Location) {
    let mut runs = ["a", "b"].map(|who| Client::new(at, who));
    for run in &mut runs {
        run.claim.slots = 2;
        run.acquire();
    }
    let [low, high] = &mut runs;
    low.finish(FAILED);
    let Forget::Held(held) = forget(at) else {
        panic!("it is held")
    };
    assert!(high.holds(&held));
    assert_eq!(high.history().len(), 1);
    high.renew();
    high.finish(FAILED);
    assert_eq!(forget(at), Forget::Forgotten);
}

fn a_lock_for_which_others_wait_is_not_forgotten(at: &Location) {
    let (mut run, mut waiter) = (Client::new(at, "a"), Client::new(at, "b"));
    run.acquire();
    waiter.queue();
    run.finish(FAILED);
    assert_eq!(forget(at), Forget::Awaited(waiter.claim.holder.clone()));
    assert_eq!(run.history().len(), 1);
    waiter.wait_for_grant();
}
