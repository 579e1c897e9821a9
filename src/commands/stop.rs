//! `tasklock stop`: asks the holder of a lock to stop, or frees the lock by force.

use std::io::{IsTerminal, Write, stderr, stdin};

use anyhow::{Result, bail};
use tracing::warn;

use crate::cli::StopArgs;
use crate::commands::client::{Client, wait};
use crate::commands::{batch, foreign_keys};
use crate::config::Settings;
use crate::exit::Code;
use crate::model::{EventCode, Failure, FailureKind, Holder, LockName, Locks, Status};
use crate::output::json::LockView;
use crate::output::log::ALWAYS;
use crate::output::stdout::{print, print_json};
use crate::output::{describe, tokens};
use crate::run::user_at_host;
use crate::sys::Tick;

pub fn run(args: &StopArgs, settings: &Settings) -> Result<Code> {
    let mut client = Client::open(settings);
    let deadline = args.wait_limit().deadline(Tick::now());
    let locks = select_locks(args, settings, &mut client)?;

    // Send all requests before waiting for any holder, so that the jobs stop in parallel.
    let mut requested = Locks::new();
    let request_code = batch::for_each(locks, |name, lock| {
        if args.force {
            force_unlock(&name, &lock, &mut client)?;
        } else {
            request_stop(&name, &lock, args, &mut client)?;
        }
        requested.insert(name, lock);
        Ok(())
    })?;

    let wait_code = batch::for_each(requested, |name, before| {
        let after = if !args.force {
            let user = Holder::user(user_at_host());
            wait::until_stopped(
                &mut client,
                &name,
                &before,
                &user,
                deadline,
                &reminder(&name),
            )?
        } else {
            client.status(&name)?
        };
        print_result(&name, &before, &after, args, &mut client)
    })?;
    Ok(request_code.max(wait_code))
}

/// Finds the locks to stop. If a pattern or `--force` would affect a held lock, this asks for
/// confirmation first.
fn select_locks(args: &StopArgs, settings: &Settings, client: &mut Client) -> Result<Locks> {
    let found = client.find_preferring_exact(&args.name)?;
    let mut locks = foreign_keys::pass_over(found, &args.name, &settings.location);
    let is_pattern = !locks.contains_key(&args.name);
    if let Some(number) = args.slot {
        for lock in locks.values_mut() {
            lock.slots.retain(|slot| slot.slot == number);
        }
    }
    if is_pattern {
        locks.retain(|_, lock| lock.is_held());
    }
    if locks.is_empty() && !args.json {
        print(&format!(
            "{}: no held lock found{}",
            args.name,
            client.other_users_hint()
        ))?;
    }

    let is_risky = (is_pattern || args.force) && locks.values().any(Status::is_held);
    if !is_risky || args.yes {
        return Ok(locks);
    }

    // Without a terminal, we can't ask. A script may use `--force` on a lock that it names exactly,
    // but a pattern requires `-y`, because it could match more locks than intended.
    if stdin().is_terminal() && stderr().is_terminal() {
        confirm(&locks, args)?;
    } else if is_pattern {
        let names: Vec<String> = locks.keys().map(LockName::to_string).collect();
        let message = format!("add -y to stop all of these: {}", names.join(", "));
        bail!(Failure::usage(message));
    }
    Ok(locks)
}

/// Shows the locks at the terminal, and fails unless the user confirms.
fn confirm(locks: &Locks, args: &StopArgs) -> Result<()> {
    for (name, lock) in locks {
        let details = describe::details(name, lock);
        writeln!(stderr(), "{}", tokens::without_tokens(&details))?;
    }

    let question = if args.force {
        "Free the lock, even if that command is still running?"
    } else {
        "Stop these commands?"
    };
    write!(stderr(), "{question} [y/N] ")?;

    let mut answer = String::new();
    stdin().read_line(&mut answer)?;
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => bail!(Failure::new(FailureKind::Busy, "nothing was changed")),
    }
}

/// Frees the lock at once, and warns that its holders may still be running.
fn force_unlock(name: &LockName, lock: &Status, client: &mut Client) -> Result<()> {
    client.send(|store, timeout| store.force_unlock(name, &lock.slots, timeout))?;

    for slot in lock.running() {
        let held = describe::held(slot);
        let caveat = match slot.run() {
            Some(_) => "its command may keep running until the holder notices",
            None => "that program will not notice, so stop it yourself",
        };
        warn!(target: ALWAYS, event = EventCode::Freed.as_str(), "\"{name}\" was {held}; {caveat}");
    }
    Ok(())
}

/// Asks the lock's holders to stop. Fails if a holder isn't a live tasklock process, because it
/// would never see the request.
fn request_stop(
    name: &LockName,
    lock: &Status,
    args: &StopArgs,
    client: &mut Client,
) -> Result<()> {
    let user = Holder::user(user_at_host());
    client.send(|store, timeout| store.request_stop(name, &lock.slots, &user, timeout))?;

    let holders = lock.running().count();
    if holders > 1 {
        warn!(
            event = EventCode::StoppingAll.as_str(),
            "stopping all {holders} holders of \"{name}\" (--slot N stops only one)"
        );
    }

    for slot in lock.running() {
        if slot.is_killed || slot.run().is_none() {
            let message = format!(
                "\"{name}\" is {}; these processes cannot be asked to stop: kill them yourself, or \
                 free the lock with --force",
                describe::held(slot)
            );
            bail!(Failure::new(FailureKind::Busy, message));
        }

        // Install the Ctrl-C handler first, because the user may press Ctrl-C on seeing the
        // message.
        wait::remind_on_interrupt(reminder(&args.name));

        // A supervised job is killed after its grace period, and --force would cut its cleanup
        // short. Nothing stops a script that holds the lock with a token.
        let outlook = if slot.holder.by_token {
            " (if the script that acquired it has exited, use --force)"
        } else if slot.has_stopped_renewing() {
            // The wait explains this case.
            ""
        } else {
            " (the job may take as long as its --kill-after allows)"
        };
        warn!(
            event = EventCode::Waiting.as_str(),
            "asked {} to stop; waiting until \"{name}\" is released{outlook}",
            describe::slot_holder(slot)
        );
    }
    Ok(())
}

/// The message to show if we stop waiting before the lock is released.
fn reminder(name: &LockName) -> String {
    format!("the request to stop \"{name}\" remains in effect")
}

/// Prints the lock's new state. `before` and `after` are its status before and after the request.
fn print_result(
    name: &LockName,
    before: &Status,
    after: &Status,
    args: &StopArgs,
    client: &mut Client,
) -> Result<()> {
    if args.json {
        return print_json(&LockView::new(name, after));
    }

    // A waiter may already have taken the lock. If so, make it clear that the request still
    // succeeded.
    let was_released = before.is_held();
    let mut state = describe::state(after);
    match args.slot {
        Some(slot) if was_released => state = format!("slot {slot} was released; {state}"),
        Some(slot) if !before.is_held() => state = format!("slot {slot} is not held; {state}"),
        None if was_released && !after.is_free() => state = format!("released, and now {state}"),
        _ => {}
    }

    if !args.force && !before.is_held() && before.min_hold_left().is_some() {
        state += "; to run the job anyway, add --rerun to its command line";
    }

    // With `--slot`, `before` lacks the other slots, so it can't tell whether the lock is known.
    let known = if args.slot.is_some() { after } else { before };
    let unknown_name_hint = describe::unknown_name(known, &client.unknown_name_hint(name, known));
    print(&format!("{name}: {state}{unknown_name_hint}"))
}
