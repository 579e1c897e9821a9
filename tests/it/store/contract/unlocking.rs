//! `tasklock unlock`: asking the holders to stop, and taking the lock away from them.

use tasklock::model::{Holder, Loss, Refresh, Release};
use tasklock::store::Location;

use crate::support::store::{Client, FAILED, TTL, wait_for_wake};

promises! {
    [local redis redis_cluster]
    a_holder_that_is_asked_to_stop_keeps_the_lock_until_it_releases_it
    every_holder_is_asked_to_stop
    a_lock_freed_by_force_is_lost_to_its_holder
    every_slot_is_freed_by_force
    there_is_nothing_to_unlock_on_a_free_lock
}

promises_of_redis! {
    a_holder_is_woken_when_it_has_to_stop
}

fn a_holder_that_is_asked_to_stop_keeps_the_lock_until_it_releases_it(at: &Location) {
    let (mut run, mut next) = (Client::new(at, "a"), Client::new(at, "b"));
    run.acquire();
    let asked = next.request_stop();
    assert!(asked.len() == 1 && run.holds(&asked[0]));
    for _ in 0..2 {
        let ttl = TTL * 2;
        run.claim.ttl = Some(ttl);
        assert_eq!(
            run.refresh(),
            Refresh::StopRequested(Holder::user("root@adm".to_owned()))
        );
        // Until the command has ended.
        let left = next.expect_skipped().lease_left();
        assert!(left.is_none_or(|left| left > ttl * 2 / 3), "{left:?}");
        assert_eq!(
            next.expect_skipped().stop_requested_by.as_deref(),
            Some("root@adm")
        );
    }
    run.finish(FAILED);
    // The request was not meant for the next holder.
    next.acquire();
    next.renew();
    assert_eq!(
        Client::new(at, "c").expect_skipped().stop_requested_by,
        None
    );
}

fn a_holder_is_woken_when_it_has_to_stop(at: &Location) {
    let [mut first, mut run, mut admin] = ["a", "b", "c"].map(|who| Client::new(at, who));
    for has_waited in [true, false] {
        if has_waited {
            // It hears before its first refresh, as it did in the queue.
            first.acquire();
            run.queue();
            first.finish(FAILED);
            run.wait_for_grant();
        } else {
            run = Client::new(at, "b");
            run.acquire();
            run.renew();
        }
        admin.request_stop();
        wait_for_wake(&*run.store);
        assert!(matches!(run.refresh(), Refresh::StopRequested(_)));
        admin.force_unlock();
        wait_for_wake(&*run.store);
        assert_eq!(run.refresh(), Refresh::Lost(Loss::Freed));
        first = Client::new(at, "a");
    }
}

fn every_holder_is_asked_to_stop(at: &Location) {
    let mut runs = ["a", "b"].map(|who| Client::new(at, who));
    for run in &mut runs {
        run.claim.slots = 2;
        run.acquire();
    }
    let asked = Client::new(at, "c").request_stop();
    assert_eq!(asked.len(), 2);
    for (run, asked) in runs.iter_mut().zip(&asked) {
        assert!(run.holds(asked));
        assert!(matches!(run.refresh(), Refresh::StopRequested(_)));
        run.finish(FAILED);
    }
}

fn a_lock_freed_by_force_is_lost_to_its_holder(at: &Location) {
    let (mut run, mut next) = (Client::new(at, "a"), Client::new(at, "b"));
    let first = run.acquire();
    let freed = next.force_unlock();
    assert!(freed.len() == 1 && run.holds(&freed[0]));
    assert!(next.status().is_free());
    assert_eq!(run.refresh(), Refresh::Lost(Loss::Freed));
    assert!(next.status().is_free(), "the refresh took it back");

    assert!(next.acquire().fence > first.fence);
    match run.refresh() {
        Refresh::Lost(Loss::TakenOver(held)) => assert!(next.holds(&held)),
        other => panic!("{other:?}"),
    }
    match run.release(FAILED) {
        Release::Lost(Loss::TakenOver(held)) => assert!(next.holds(&held)),
        other => panic!("{other:?}"),
    }
    next.renew();
}

fn every_slot_is_freed_by_force(at: &Location) {
    let mut runs = ["a", "b"].map(|who| Client::new(at, who));
    let fences = runs.each_mut().map(|run| {
        run.claim.slots = 3;
        run.acquire().fence
    });
    assert_eq!(Client::new(at, "c").force_unlock().len(), 2);
    for run in &mut runs {
        assert_eq!(run.refresh(), Refresh::Lost(Loss::Freed));
    }
    let mut next = ["d", "e"].map(|who| Client::new(at, who));
    for (slot, (next, fence)) in next.iter_mut().zip(fences).enumerate() {
        next.claim.slots = 3;
        let grant = next.acquire();
        assert!(grant.slot as usize == slot && grant.fence > fence);
    }
}

fn there_is_nothing_to_unlock_on_a_free_lock(at: &Location) {
    let mut run = Client::new(at, "a");
    for unlock in [Client::request_stop, Client::force_unlock] {
        assert_eq!(unlock(&mut run), []);
    }
    run.acquire();
    run.renew();
    run.finish(FAILED);
    assert_eq!(run.force_unlock(), []);
}
