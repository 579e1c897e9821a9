//! The Redis servers on which the manual's advice is followed.

use std::fs::{Permissions, set_permissions};
use std::os::unix::fs::PermissionsExt;

use nix::sys::signal::Signal;
use redis::Value;

use super::commands::RedisCommand::{self, Prompt, Shell};
use crate::recipes::shell::{bash, stub};
use crate::support::proxy::Proxy;
use crate::support::redis::{Builder, Server};
use crate::support::sentinel::wait_for_copy;
use crate::support::tools::redis_cli;
use crate::support::{Cmd, Host, Job, process, wait_until};

/// A master and its replica, with an application's data. tasklock connects through a proxy that follows a
/// failover, as the user `tasklock` with the password `OLD`.
pub(super) struct ReplicatedRedis {
    host: Host,
    replica: Server,
    proxy: Proxy,
}

impl ReplicatedRedis {
    pub(super) fn start(configure: impl Fn(Builder) -> Builder) -> ReplicatedRedis {
        let server = || {
            configure(
                Server::with()
                    .config("masteruser", "harness")
                    .config("masterauth", "harness")
                    .config("repl-diskless-sync-delay", "0"),
            )
        };
        let host = Host::with_server(server().start());
        for key in ["a", "b"] {
            host.redis().command(&["SET", key, "data"]);
        }
        host.redis().command(&["SAVE"]);

        let master = format!("127.0.0.1 {}", host.redis().address().port());
        let replica = server().config("replicaof", &master).start();
        let proxy = Proxy::start(host.redis().address());

        let program = redis_cli().unwrap();
        let login = "-p $PORT --user harness --pass harness --no-auth-warning";
        stub(
            &host,
            "redis-cli",
            &format!("exec {} {login} \"$@\"", program.display()),
        );

        let servers = ReplicatedRedis {
            host,
            replica,
            proxy,
        };
        servers.log_in_with("OLD");
        servers
    }

    fn url_with(&self, password: &str) -> String {
        self.proxy
            .url()
            .replace("//", &format!("//tasklock:{password}@"))
    }

    /// Puts the password into tasklock's configuration file.
    pub(super) fn log_in_with(&self, password: &str) {
        let url = self.url_with(password);
        let file = self
            .host
            .work
            .write("config.toml", format!("url = \"{url}\"\n"));
        set_permissions(file, Permissions::from_mode(0o600)).unwrap();
    }

    /// tasklock, with the URL from the configuration file.
    pub(super) fn tasklock(&self, args: &str) -> Cmd {
        Cmd::tasklock()
            .args(args.split(' '))
            .env("TASKLOCK_CONFIG", self.host.work.file("config.toml"))
    }

    /// Starts a job that holds the lock `backup`.
    pub(super) fn start_job(&self) -> Job {
        Job::start(self.tasklock("--name backup"))
    }

    pub(super) fn master(&self) -> &Server {
        self.host.redis()
    }

    /// A script in which `redis-cli` connects to `server` as an administrator.
    pub(super) fn script_for(&self, server: &Server, script: &str) -> Cmd {
        let script = script.replace("-h redis.example.com -p 6379", "");
        bash(&self.host, &script).env("PORT", server.address().port().to_string())
    }

    #[track_caller]
    pub(super) fn run_on_both_servers(&self, command: &RedisCommand) {
        for server in [self.master(), &self.replica] {
            let script = match command {
                Shell(line) => self.script_for(server, line),
                Prompt(line) => self
                    .script_for(server, "redis-cli")
                    .input(&format!("{line}\n")),
            };
            let run = script.run();

            // This is what the manual says to do if `ACL SAVE` fails.
            if run.stdout.contains("not configured to use an ACL file") {
                server.command(&["CONFIG", "REWRITE"]);
                continue;
            }

            let is_error = |line: &str| {
                let code = line.split(' ').next().unwrap();
                let is_code = code.len() > 2 && code.chars().all(|c| c.is_ascii_uppercase());
                // The replica refuses writes, because it gets them from the master. Before Redis 7, a
                // redundant ACL pattern is an error.
                is_code && code != "READONLY" && !line.contains("does not have any effect")
            };
            assert!(!run.stdout.lines().any(is_error), "{command:?}: {run}");
            run.expect_code(0);
        }
    }

    /// Expects that `server` has the application's data, the effects of `commands`, and the job's lock.
    #[track_caller]
    pub(super) fn expect_nothing_lost(
        &self,
        server: &Server,
        job: &Job,
        commands: &[RedisCommand],
    ) {
        for key in ["a", "b"] {
            assert_eq!(
                server.text(&["GET", key]).as_deref(),
                Some("data"),
                "{commands:?}"
            );
        }

        for command in commands {
            if let Some((_, setting)) = command.text().split_once("CONFIG SET ") {
                let (name, value) = setting.split_once(' ').unwrap();
                let Value::Array(reply) = server.command(&["CONFIG", "GET", name]) else {
                    panic!("CONFIG GET {name} returned no array")
                };
                assert_eq!(reply[1], Value::BulkString(value.into()), "{name}");
            }
            for password in command.removed_passwords() {
                let url = self.url_with(password);
                Cmd::tasklock()
                    .args(["status", "backup"])
                    .url(&url)
                    .run()
                    .expect_code(77);
            }
        }

        // SIGCONT makes a run renew its lock at once.
        let lease = || server.text(&["HGET", "{task_lock:backup}:state", "0"]);
        let before = lease();
        process::send(job.running.pid(), Signal::SIGCONT);
        wait_until!(lease() != before);
        self.tasklock("status backup").run().expect_code(75);
    }

    /// Expects that nothing is lost when the master crashes and restarts, or when the replica takes over.
    #[track_caller]
    pub(super) fn expect_to_survive_crash_and_failover(&self, job: Job, commands: &[RedisCommand]) {
        let master = self.host.redis();
        master.kill();
        master.start_as_left();
        self.expect_nothing_lost(master, &job, commands);

        wait_until!(self.replica.info("replication")["master_link_status"] == "up");
        wait_for_copy(master, &self.replica);
        master.kill();
        self.replica.command(&["REPLICAOF", "NO", "ONE"]);
        self.proxy.lead_to(self.replica.address());
        self.expect_nothing_lost(&self.replica, &job, commands);
        job.succeed();
    }
}
