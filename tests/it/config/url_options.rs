//! The options that other Redis clients keep in a URL that tasklock shares with them.

use rstest::rstest;

use crate::support::{Host, LockFiles};

const VERIFICATION: &str =
    "with rediss://, tasklock verifies the certificate unless you pass --tls-insecure";

#[rstest]
fn a_url_with_tls_may_require_a_valid_certificate(
    #[values("required", "CERT_REQUIRED")] value: &str,
) {
    let host = Host::new(LockFiles);

    for (url, shown) in [
        ("rediss://:pw@localhost/2?", "rediss://localhost:6379/2"),
        ("VALKEYS://localhost?db=2&", "rediss://localhost:6379/2"),
        ("rediss+cluster://localhost?", "cluster://localhost:6379"),
        ("rediss+sentinel://localhost/m?", "localhost:26379/m"),
    ] {
        let url = format!("{url}ssl_cert_reqs={value}");
        let config = host.tasklock("config").url(&url).run();
        config.expect_code(0).expect_in_stdout(shown);
    }
}

#[rstest]
#[case("redis://localhost?ssl_cert_reqs=required")]
#[case("valkey+cluster://localhost?ssl_cert_reqs=CERT_REQUIRED")]
#[case("redis+sentinel://localhost/m?ssl_cert_reqs=required")]
#[case("unix:///run/redis.sock?ssl_cert_reqs=required")]
#[case("rediss://localhost?ssl_cert_reqs=none")]
#[case("rediss://localhost?ssl_cert_reqs=CERT_OPTIONAL")]
#[case("rediss://localhost?ssl_cert_reqs=")]
#[case("rediss://localhost?ssl_cert_reqs=none&ssl_cert_reqs=required")]
fn ssl_cert_reqs_is_refused_with_another_value_or_without_tls(#[case] url: &str) {
    let config = Host::with_url(url).tasklock("config").run();

    config
        .expect_error(78, "without the option \"ssl_cert_reqs\"")
        .expect_in_stderr(VERIFICATION);
}

/// Following only the advice would bring the same error back. The URL may be in an application's own
/// file, so the error doesn't tell anyone to remove the option there.
#[rstest]
#[case(
    "ssl_check_hostname=required",
    "the option \"ssl_check_hostname\": with"
)]
#[case("ssl=true", "the option \"ssl\": for TLS")]
#[case(
    "socket_timeout=5",
    "the option \"socket_timeout\": use --store-timeout"
)]
#[case(
    "ssl_cert_reqs=required&ssl_ca_certs=ca",
    "the option \"ssl_ca_certs\""
)]
#[case("protocol=3", "the option \"protocol\"")]
#[case("health_check_interval=2", "unknown options")]
fn an_error_asks_for_a_url_without_the_option(#[case] query: &str, #[case] fragment: &str) {
    let host = Host::with_url(&format!("rediss://localhost?{query}"));

    let config = host.tasklock("config").run();

    config
        .expect_error(78, &format!("needs a store URL without {fragment}"))
        .expect_not_printed("remove");
}
