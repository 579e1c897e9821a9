//! Servers, users, URLs and certificates as people have them: what a run, a waiting run, `list` and
//! `doctor` do with each.

use std::any::Any;
use std::process::Command;

use crate::support::cluster::{self, Cluster};
use crate::support::port::free_port;
use crate::support::proxy::{Mode, Proxy};
use crate::support::redis::{Builder, Server, installed};
use crate::support::sentinel::MASTER;
use crate::support::tls::{Certificates, Pair};
use crate::support::{Cmd, DONE, Finished, Job, Scratch, wait_until};

/// The exit code, and words in the output.
type Outcome = (i32, &'static str);

/// A run, a waiting run, `list` and `doctor`.
type Outcomes = [Outcome; 4];

const WORKS: Outcome = (0, "");

/// Everything works, and `doctor` says this.
const fn fine(doctor: &'static str) -> Outcomes {
    [WORKS, WORKS, WORKS, (0, doctor)]
}

/// Nothing works, for the same reason.
const fn refused(code: i32, words: &'static str) -> Outcomes {
    [(code, words); 4]
}

/// How to reach a lock. The servers run until it is dropped.
struct Place {
    url: String,
    options: Vec<String>,
    _servers: Box<dyn Any>,
}

fn at(url: &str, servers: impl Any) -> Place {
    Place {
        url: url.to_owned(),
        options: Vec::new(),
        _servers: Box::new(servers),
    }
}

impl Place {
    fn tasklock(&self, words: &[&str]) -> Cmd {
        Cmd::tasklock()
            .args(words.to_vec())
            .url(&self.url)
            .args(self.options.clone())
    }
}

/// What it is, how to make it, and what happens.
type Row = (&'static str, fn() -> Place, Outcomes);

#[track_caller]
fn check(rows: &[Row]) {
    for (row, place, [run, wait, list, doctor]) in rows {
        let place = place();
        // In several slots of a Cluster. Errors quote the long one, cut off in the middle of a letter.
        let long = "é".repeat(60);
        let names = ["a", "b", "c", "d", &long];
        let options = ["--store-timeout", "2s"];
        for name in names {
            let words = [&["--name", name, "--once-key", "1"], &options[..]].concat();
            expect(row, "a run", &place.tasklock(&words).arg("true").run(), run);
        }
        let name = ["--name", &long];
        let waiting = place
            .tasklock(&[&name[..], &["--wait", "20s"], &options].concat())
            .arg("true");
        if run.0 == 0 {
            let job = Job::start(place.tasklock(&name));
            let mut waiter = waiting.start();
            waiter.wait_for_stderr("waiting for");
            job.finish().expect_code(DONE);
            expect(row, "a waiting run", &waiter.wait(), wait);
        } else {
            expect(row, "a waiting run", &waiting.run(), wait);
        }
        let listed = place.tasklock(&["list"]).run();
        expect(row, "list", &listed, list);
        let has_all = || names.iter().all(|name| listed.stdout.contains(name));
        assert!(*list != WORKS || has_all(), "{row}, list: {listed}");
        expect(row, "doctor", &place.tasklock(&["doctor"]).run(), doctor);
    }
}

#[track_caller]
fn expect(row: &str, what: &str, run: &Finished, (code, words): &Outcome) {
    let is_said = run.stdout.contains(words) || run.stderr.contains(words);
    assert!(
        run.code == Some(*code) && is_said,
        "{row}, {what}: not {code} and {words:?}: {run}"
    );
}

/// `doctor` has nothing to say about it.
fn healthy() -> Builder {
    Server::with().persistent()
}

fn without(commands: &[&str]) -> Place {
    let hide = |server: Builder, command: &&str| {
        server.config("rename-command", &format!("{command} \"\""))
    };
    a_server(commands.iter().fold(healthy(), hide))
}

fn user(rules: &str) -> Place {
    let server = healthy().user(&format!("job on nopass {rules}")).start();
    at(&server.url().replace("//", "//job@"), server)
}

fn a_server(builder: Builder) -> Place {
    let server = builder.start();
    at(&server.url(), server)
}

fn a_valkey() -> Place {
    a_server(healthy().program(installed("valkey-server").unwrap()))
}

fn a_node() -> Place {
    let cluster = Cluster::with(Builder::persistent);
    at(&cluster.nodes[0].url(), cluster)
}

/// The only node of a Cluster, which announces an address that cannot be reached from here.
fn a_node_behind_a_tunnel() -> Place {
    let server = healthy().config("cluster-enabled", "yes");
    let server = server
        .config("cluster-announce-port", &free_port().to_string())
        .start();
    cluster::change_slots(&server, "ADDSLOTS", 0..cluster::SLOTS);
    wait_until!(cluster::is_ok(&server));
    at(&server.url(), server)
}

fn a_proxy() -> Place {
    let server = healthy().start();
    let proxy = Proxy::start(server.address());
    proxy.set(Mode::OnlyScripts);
    at(&proxy.url(), (proxy, server))
}

fn watched(master: Builder, sentinel: Builder) -> (Server, Server) {
    let master = master.start();
    let sentinel = sentinel.sentinel().config(
        "sentinel",
        &format!("monitor {MASTER} 127.0.0.1 {} 1", master.address().port()),
    );
    (sentinel.start(), master)
}

fn a_sentinel() -> Place {
    let servers = watched(healthy(), Server::with());
    at(&servers.0.url(), servers)
}

fn sentinels_with_a_password_of_their_own() -> Place {
    let servers = watched(healthy().password("one"), Server::with().password("two"));
    let address = servers.0.address();
    let url = format!("redis+sentinel://:one@{address}/{MASTER}?sentinel_password=two");
    at(&url, servers)
}

#[test]
fn servers() {
    const NO_EVAL: Outcome = (78, "cannot store locks: ERR unknown command");
    // Each server says the rest in its own words.
    const NO_PERSIST: Outcome = (78, "cannot store locks: ERR");
    const PROXY: &str = "it may be a proxy, so use the server behind it";
    check(&[
        (
            "Redis",
            || a_server(healthy()),
            fine("all commands that tasklock uses are allowed"),
        ),
        (
            "no SUBSCRIBE",
            || without(&["SUBSCRIBE"]),
            fine("stopping a run takes longer"),
        ),
        ("no WAIT", || without(&["WAIT"]), fine("")),
        (
            "no EVAL",
            || without(&["EVAL", "EVALSHA"]),
            [NO_EVAL, NO_EVAL, (0, "no lock found"), NO_EVAL],
        ),
        (
            "no PERSIST",
            || without(&["PERSIST"]),
            [NO_PERSIST, NO_PERSIST, (0, "no lock found"), NO_PERSIST],
        ),
        (
            "a node of a Cluster",
            a_node,
            fine("the URL names one server"),
        ),
        (
            "a node behind a tunnel",
            a_node_behind_a_tunnel,
            fine("the URL names one server"),
        ),
        (
            "a proxy for few commands",
            a_proxy,
            [WORKS, WORKS, (78, PROXY), (0, PROXY)],
        ),
        (
            "a Sentinel",
            a_sentinel,
            refused(78, "is a Sentinel: use redis+sentinel://"),
        ),
        (
            "Sentinels with a password of their own",
            sentinels_with_a_password_of_their_own,
            [WORKS, WORKS, WORKS, (1, "add a replica")],
        ),
    ]);
}

#[test]
fn a_node_that_is_down_is_named() {
    let cluster = Cluster::with(Builder::persistent);
    for node in [2, 5] {
        cluster.nodes[node].kill();
    }
    let [url, lost] = [0, 2].map(|node: usize| cluster.nodes[node].url());
    let place = at(&url, cluster);
    for words in [
        &["list"][..],
        &["history"],
        &["pause", "*", "1h"],
        &["doctor"],
    ] {
        let run = place.tasklock(words).run();
        let text = format!("cannot reach {lost}: connection refused");
        assert!(
            run.code == Some(69) && (run.stdout.clone() + &run.stderr).contains(&text),
            "{run}"
        );
    }
}

#[test]
fn a_proxy_without_its_server_is_not_taken_for_tls() {
    let server = healthy().start();
    let proxy = Proxy::start(server.address());
    server.kill();
    let place = at(&proxy.url(), proxy);
    for words in [&["status", "a"][..], &["list"], &["doctor"]] {
        let run = place.tasklock(words).run();
        let text = "the connection was closed (is Redis down behind a proxy or tunnel?)";
        assert!(
            run.code == Some(69) && (run.stdout.clone() + &run.stderr).contains(text),
            "{run}"
        );
    }
}

#[test]
fn valkey() {
    match installed("valkey-server") {
        Some(_) => check(&[("Valkey", a_valkey, fine("Valkey "))]),
        None => println!("skipped: valkey-server is not installed"),
    }
}

#[test]
fn users() {
    const DENIED: Outcome = (77, "tasklock doctor shows what is needed");
    let no_channels = [WORKS, WORKS, WORKS, (1, "refused: publish, subscribe")];
    check(&[
        ("all rights", || user("~* &* +@all"), fine("")),
        (
            "no channels, the default of Redis 7",
            || user("resetchannels ~* +@all"),
            no_channels,
        ),
        (
            "no rights",
            || user(""),
            [DENIED, DENIED, DENIED, (77, "ACL SETUSER tasklock on")],
        ),
    ]);
}

fn url(change: fn(&str) -> String) -> Place {
    let server = healthy().start();
    at(&change(&server.url()), server)
}

fn password(password: &str, in_url: &str) -> Place {
    let server = healthy().password(password).start();
    at(
        &server.url().replace("//", &format!("//:{in_url}@")),
        server,
    )
}

#[test]
fn urls() {
    check(&[
        (
            "valkey://",
            || url(|it| it.replace("redis:", "valkey:")),
            fine(""),
        ),
        (
            "an empty password",
            || url(|it| it.replace("//", "//:@")),
            fine(""),
        ),
        (
            "?db=1",
            || url(|it| format!("{it}?db=1")),
            fine("/1 replies"),
        ),
        (
            "?protocol=3",
            || url(|it| format!("{it}?protocol=3")),
            refused(64, "\"protocol\": remove it"),
        ),
        (
            "?timeout=5",
            || url(|it| format!("{it}?timeout=5")),
            refused(64, "use --store-timeout"),
        ),
        (
            "a database of a Cluster",
            || {
                let node = a_node();
                at(
                    &format!("{}/1", node.url.replace("redis:", "redis+cluster:")),
                    node,
                )
            },
            refused(78, "has only database 0: use redis+cluster://"),
        ),
        ("quotes", || url(|it| format!("\"{it}\"")), fine("")),
        (
            "a % in a password",
            || password("p%41", "p%41"),
            refused(77, "is written %25"),
        ),
        (
            "a / in a password",
            || password("a/b", "a/b"),
            refused(64, "write it as %2F"),
        ),
        (
            "a variable of Kubernetes that is missing",
            || password("a", "$(REDIS_PASSWORD)"),
            refused(77, "an environment variable in the URL was not expanded"),
        ),
        (
            "no password",
            || password("a", ""),
            refused(77, "the password in the URL is empty"),
        ),
    ]);
}

/// Certificates made by `openssl`: of an authority, and of two servers, `cn` without extensions and
/// `v3` with some, but no host name.
const OPENSSL: &str = "
new() { name=$1; shift; openssl req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout $name.key \"$@\"; }
new self -x509 -subj /CN=redis -out self.crt
new ca -x509 -subj /CN=authority -out ca.crt
new old -subj /CN=redis -out old.csr
new v3 -subj /CN=redis -out v3.csr
sign() { openssl x509 -req -CA ca.crt -CAkey ca.key -CAcreateserial \"$@\"; }
sign -in old.csr -out old.crt
echo keyUsage=digitalSignature >extensions
sign -in v3.csr -out v3.crt -extfile extensions
new cn -subj /CN=127.0.0.1 -out cn.csr
sign -in cn.csr -out cn.crt -extfile extensions";

/// A server with one of these certificates, and clients with these options.
fn certificate(name: &str, ca: Option<&str>, settings: &[(&str, &str)]) -> Place {
    let dir = Scratch::new();
    let made = Command::new("sh")
        .args(["-ec", OPENSSL])
        .current_dir(dir.path())
        .output()
        .unwrap();
    assert!(
        made.status.success(),
        "{}",
        String::from_utf8_lossy(&made.stderr)
    );
    let file = |kind: &str| dir.file(&format!("{name}.{kind}"));
    let pair = Pair {
        cert: file("crt"),
        key: file("key"),
    };
    let server = healthy()
        .certificate(&pair)
        .config("tls-auth-clients", "no");
    let path = dir.path().display().to_string();
    let server = settings.iter().fold(server, |server, (name, value)| {
        server.config(name, &value.replace("DIR", &path))
    });
    let server = server.start();
    let options = match ca {
        Some(ca) => vec!["--tls-ca".to_owned(), dir.file(ca).display().to_string()],
        None => vec!["--tls-insecure".to_owned()],
    };
    Place {
        options,
        ..at(&server.tls_url(), (server, dir))
    }
}

/// The same, but the clients need a certificate, and have one without extensions.
fn a_plain_client_certificate() -> Place {
    let settings = [
        ("tls-auth-clients", "yes"),
        ("tls-ca-cert-file", "DIR/ca.crt"),
    ];
    let mut place = certificate("v3", Some("v3.crt"), &settings);
    for (option, file) in [("--tls-cert", "old.crt"), ("--tls-key", "old.key")] {
        let file = place.options[1].replace("v3.crt", file);
        place.options.extend([option.to_owned(), file]);
    }
    place
}

/// Its nodes have a certificate for the host in the URL, and name each other by their addresses.
fn a_cluster_with_one_certificate() -> Place {
    let certificates = Certificates::for_host("localhost");
    let cluster = Cluster::with(|node| node.persistent().tls_node(&certificates));
    let url = cluster.nodes[0].tls_url().replace("127.0.0.1", "localhost");
    let options = vec![
        "--tls-ca".to_owned(),
        certificates.ca().display().to_string(),
    ];
    Place {
        options,
        ..at(&url, (cluster, certificates))
    }
}

#[test]
fn certificates() {
    const OLD: &[(&str, &str)] = &[("tls-protocols", "TLSv1.2"), ("tls-ciphers", "AES128-SHA")];
    let insecure = [
        WORKS,
        WORKS,
        WORKS,
        (1, "--tls-insecure accepts any certificate"),
    ];
    check(&[
        (
            "self-signed",
            || certificate("self", Some("self.crt"), &[]),
            fine(""),
        ),
        (
            "self-signed, and not named",
            || certificate("self", Some("ca.crt"), &[]),
            refused(
                78,
                "is self-signed (set --tls-ca to a copy of this certificate)",
            ),
        ),
        (
            "without a host name",
            || certificate("v3", Some("ca.crt"), &[]),
            refused(78, "names no host"),
        ),
        (
            "with the host as its common name",
            || certificate("cn", Some("ca.crt"), &[]),
            fine(""),
        ),
        (
            "without a host name, but named",
            || certificate("v3", Some("v3.crt"), &[]),
            fine(""),
        ),
        (
            "X.509 v1",
            || certificate("old", Some("ca.crt"), &[]),
            refused(78, "X.509 v1"),
        ),
        (
            "any certificate",
            || certificate("old", None, &[]),
            insecure,
        ),
        (
            "X.509 v1 for the client",
            a_plain_client_certificate,
            fine(""),
        ),
        (
            "one certificate for all nodes",
            a_cluster_with_one_certificate,
            fine("the URL names one server"),
        ),
        (
            "old ciphers",
            || certificate("self", None, OLD),
            refused(78, "in common"),
        ),
    ]);
}
