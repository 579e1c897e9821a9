//! The environment variables that tell the command about its lock.

use std::ffi::OsString;

use crate::cli::RunArgs;
use crate::config::Settings;
use crate::model::{Claim, Grant};
use crate::process::nesting::CHAIN;
use crate::sys::spawn::Variable;

/// The changes to make to the command's environment. `grant` is `None` if the command runs without
/// the lock (`--on-unavailable run`).
///
/// A variable that doesn't apply to this run is removed, so that the command can't mistake an
/// enclosing run's value for its own.
pub fn for_command(
    claim: &Claim,
    grant: Option<&Grant>,
    args: &RunArgs,
    settings: &Settings,
) -> Vec<Variable> {
    let mut variables = settings.exports.clone();
    variables.push(set("TASKLOCK_NAME", claim.name.as_str()));

    // The chain lists the IDs of the runs that hold a lock around the command, outermost first.
    // Nested runs use it to detect deadlocks.
    let mut chain = claim.ancestors.clone();
    if let Some(grant) = grant {
        variables.push(set("TASKLOCK_FENCE", grant.fence.to_string()));
        variables.push(set("TASKLOCK_TOKEN", claim.token.as_str()));
        variables.push(set("TASKLOCK_HELD", "1"));
        chain.push(claim.holder.id.clone());
    } else {
        variables.push(remove("TASKLOCK_FENCE"));
        variables.push(remove("TASKLOCK_TOKEN"));
        variables.push(set("TASKLOCK_HELD", "0"));
    }

    match grant {
        Some(grant) if args.options.wait.slots.is_some() => {
            variables.push(set("TASKLOCK_SLOT", grant.slot.to_string()));
        }
        _ => variables.push(remove("TASKLOCK_SLOT")),
    }

    if chain.is_empty() {
        variables.push(remove(CHAIN));
    } else {
        variables.push(set(CHAIN, chain.join(",")));
    }
    variables
}

fn set(name: &str, value: impl Into<OsString>) -> Variable {
    (name.to_owned(), Some(value.into()))
}

fn remove(name: &str) -> Variable {
    (name.to_owned(), None)
}
