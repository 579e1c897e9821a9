//! `tasklock resume`: resumes paused locks.

use anyhow::Result;

use crate::cli::LockArgs;
use crate::commands::batch;
use crate::commands::client::{Client, Unreadable};
use crate::config::Settings;
use crate::exit::Code;
use crate::model::{Detail, LockName, Status};
use crate::output::describe;
use crate::output::stdout::print;

pub fn run(args: &LockArgs, settings: &Settings) -> Result<Code> {
    let mut client = Client::open(settings);
    let locks = batch::collect(&args.names, &mut client, |client, name| {
        client.find(name, Detail::Summary, Unreadable::LeaveOut)
    })?;

    batch::for_each(locks, |name, before| resume(&name, &before, &mut client))
}

/// Resumes one lock and prints its new state.
fn resume(name: &LockName, before: &Status, client: &mut Client) -> Result<()> {
    client.retry(|store, timeout| store.admin().resume(name, timeout))?;
    let after = client.status(name)?;

    let state = describe::after_resume(before, &after);
    let unknown_name_hint = describe::unknown_name(before, &client.unknown_name_hint(name, before));
    print(&format!("{name}: {state}{unknown_name_hint}"))
}
