//! A login in another client's syntax is refused, because its password would be shown as a host.

use rstest::rstest;

use crate::support::{Host, LockFiles};

const CONNECTION_STRING: &str = "a connection string";
const ENCODED: &str = "an encoded \"@\"";

#[rstest]
#[case(
    "127.0.0.1:1,password=hunter2=,ssl=True,abortConnect=False",
    CONNECTION_STRING
)]
#[case("127.0.0.1:1,ssl=True,Password=hunter2", CONNECTION_STRING)]
#[case("password=hunter2,127.0.0.1:1", CONNECTION_STRING)]
#[case("localhost;password=hunter2", CONNECTION_STRING)]
#[case("localhost&password=hunter2", CONNECTION_STRING)]
#[case("127.0.0.1:1,password=hunter/2", CONNECTION_STRING)]
#[case("127.0.0.1:1,password=a@hunter2", CONNECTION_STRING)]
#[case("me%3Ahunter2%40127.0.0.1:1", ENCODED)]
#[case("127.0.0.1:1,%3Ahunter2%40[::1]:1", ENCODED)]
fn a_password_in_the_place_of_a_host_is_refused_and_never_shown(
    #[case] address: &str,
    #[case] reason: &str,
) {
    for scheme in ["redis", "rediss", "rediss+cluster", "valkey+sentinel"] {
        let host = Host::with_url(&format!("{scheme}://{address}"));
        let hook = host.own_hook("cat >alert; env >>alert");

        let run = host
            .tasklock("--name job --report report -- touch ran")
            .env("TASKLOCK_NOTIFY", hook)
            .run();
        let config = host.tasklock("config").run();

        for refused in [run, config] {
            refused
                .expect_error(78, reason)
                .expect_in_stderr("://[user:pass@]host[:port]")
                .expect_not_printed("hunter");
        }
        assert!(!host.work.file("ran").exists());
        assert!(host.work.read("alert").contains("misconfigured"));
        for file in ["alert", "report"] {
            assert!(!host.work.read(file).contains("hunter"), "{file}");
        }
    }
}

#[test]
fn a_url_that_only_resembles_a_connection_string_stays_valid() {
    let host = Host::new(LockFiles);

    for url in [
        "redis://me:password=a%40b@localhost",
        "redis://me%40example.com:a=b;c&d,e@localhost/2",
        "redis://[fe80::1%40]:6379",
        "redis+cluster://localhost:7000,abortConnect=false",
        "redis+sentinel://localhost/main?db=1&sentinel_password=a,password=b",
        "unix:///run/redis.sock?db=1&password=a",
    ] {
        host.tasklock("config").url(url).run().expect_code(0);
    }
}
