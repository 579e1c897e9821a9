//! The replicas' start script, with a migration on a real PostgreSQL server.

use std::os::unix::fs::chown;

use nix::sys::signal::Signal;
use nix::unistd::geteuid;
use rstest::rstest;

use super::replica;
use crate::recipes::manual::block;
use crate::recipes::shell::stub;
use crate::support::rights::{needs, needs_tools};
use crate::support::{Cmd, Host, Redis, Running, Scratch, wait_until};

/// One statement, which waits for a row in `gate` and then adds a row to `applied`.
const SLOW_MIGRATION: &str = "DO $$ BEGIN
    WHILE NOT EXISTS (SELECT FROM gate) LOOP PERFORM pg_sleep(0.01); END LOOP;
    INSERT INTO applied DEFAULT VALUES;
END $$;";

const NOBODY: u32 = 65534;

/// A server that listens only on a socket in its own directory.
struct Postgres {
    server: Running,
    directory: Scratch,
}

impl Postgres {
    fn start() -> Postgres {
        let directory = Scratch::new();
        let script = "initdb --no-sync --no-locale --auth trust --username postgres data &&
            exec postgres -D data -F -h '' -k \"$PWD\"";
        let mut command = Cmd::new("sh")
            .args(["-c", script])
            .directory(directory.path());

        // PostgreSQL refuses to run as root.
        if geteuid().is_root() {
            chown(directory.path(), Some(NOBODY), Some(NOBODY)).unwrap();
            let setpriv = format!("setpriv --reuid={NOBODY} --regid={NOBODY} --clear-groups");
            command = command.under(setpriv.split(' '));
        }

        let mut server = command.start();
        server.wait_for_stderr("ready to accept connections");
        Postgres { server, directory }
    }

    fn client(&self, command: Cmd) -> Cmd {
        command
            .env("PGHOST", self.directory.path())
            .env("PGUSER", "postgres")
    }

    #[track_caller]
    fn query(&self, sql: &str) -> String {
        let psql = self.client(Cmd::new("psql").args(["-Atc", sql])).run();
        psql.expect_code(0).stdout.trim().to_owned()
    }

    fn wait_for_migrations(&self, count: usize) {
        let sessions = "SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'DO %'";
        wait_until!(self.query(sessions) == count.to_string());
    }
}

impl Drop for Postgres {
    /// SIGKILL would leave the server's shared memory behind.
    fn drop(&mut self) {
        self.server.signal(Signal::SIGINT);
        wait_until!(!self.server.is_running());
    }
}

fn recipe() -> String {
    block("docs/scripts.md", "A stopped migration")
}

/// Three replicas try the same release. The first has an SQL error, the second is stopped during its
/// statement, and the third succeeds.
#[rstest]
#[case::recipe(recipe(), "1")]
#[case::no_transaction(recipe().replace("--single-transaction", ""), "2")]
#[ignore = "slow"]
fn only_a_transaction_keeps_a_stopped_migration_from_committing(
    #[case] migrate: String,
    #[case] commits: &str,
) {
    needs!(LinuxHost);
    needs_tools!("initdb", "postgres", "psql");
    if geteuid().is_root() {
        needs!(Root);
    }
    let database = Postgres::start();
    database.query("CREATE TABLE gate (); CREATE TABLE applied ()");
    let host = Host::new(Redis);
    stub(&host, "migrate.sh", &migrate);
    stub(&host, "server.sh", "echo serving");
    let new_replica = || database.client(replica(&host, "1.4"));

    host.work.write("migrate.sql", "SELECT FROM missing;");
    new_replica().run().expect_code(3).expect_exact_stdout("");

    host.work.write("migrate.sql", SLOW_MIGRATION);
    let stopped = new_replica().start();
    database.wait_for_migrations(1);
    stopped.signal(Signal::SIGTERM);
    stopped.wait().expect_code(143);

    let next = new_replica().start();
    database.wait_for_migrations(2);
    database.query("INSERT INTO gate DEFAULT VALUES");
    next.wait().expect_code(0).expect_in_stdout("serving");

    database.wait_for_migrations(0);
    assert_eq!(database.query("SELECT count(*) FROM applied"), commits);
}
