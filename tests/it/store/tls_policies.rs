//! Which server certificates are accepted for a webhook, and for Redis with and without `--tls-ca`.

use std::fs;

use rcgen::{CertificateParams, DnType, IsCa, date_time_ymd};
use rstest::rstest;

use self::Client::{Redis, RedisWithTlsCa, Webhook};
use self::Content::{
    CommonNameOnly, Expired, OverruledCommonName, RightName, WrongCommonName, WrongName,
};
use self::Origin::{ListedWithoutItsCa, SelfSigned, SelfSignedAsCa, TrustedCa};
use crate::support::chat::Chat;
use crate::support::process::with_file;
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::tls::Certificates;
use crate::support::{Host, LockFiles};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Client {
    Webhook,
    Redis,
    RedisWithTlsCa,
}

/// Who has signed the certificate. Except with `TrustedCa`, the client lists the certificate itself.
#[derive(Clone, Copy, PartialEq)]
enum Origin {
    TrustedCa,
    ListedWithoutItsCa,
    SelfSigned,
    /// What `openssl req -x509` makes by default.
    SelfSignedAsCa,
}

#[derive(Clone, Copy, PartialEq)]
enum Content {
    RightName,
    WrongName,
    CommonNameOnly,
    WrongCommonName,
    /// The common name is right, but the subject alternative name is wrong.
    OverruledCommonName,
    Expired,
}

fn issue(origin: Origin, content: Content, host: &str) -> Certificates {
    let (common_name, alternative_name) = match content {
        RightName | Expired => ("server", Some(host)),
        WrongName => ("server", Some("wiki.test")),
        CommonNameOnly => (host, None),
        WrongCommonName => ("wiki.test", None),
        OverruledCommonName => (host, Some("wiki.test")),
    };
    let fill_in = |params: &mut CertificateParams| {
        let names = Vec::from_iter(alternative_name.map(str::to_owned));
        params.subject_alt_names = CertificateParams::new(names).unwrap().subject_alt_names;
        params
            .distinguished_name
            .push(DnType::CommonName, common_name);
        if origin != SelfSignedAsCa {
            params.is_ca = IsCa::ExplicitNoCa;
        }
        if content == Expired {
            params.not_after = date_time_ymd(2001, 1, 1);
        }
    };

    match origin {
        TrustedCa | ListedWithoutItsCa => Certificates::changed(fill_in),
        SelfSigned | SelfSignedAsCa => Certificates::self_signed_with(fill_in),
    }
}

/// Each row lists the clients that accept the certificate if they trust its origin. No client accepts
/// the certificate without that trust.
#[rstest]
#[case(TrustedCa, RightName, &[Webhook, Redis, RedisWithTlsCa])]
#[case(TrustedCa, WrongName, &[])]
#[case(TrustedCa, CommonNameOnly, &[RedisWithTlsCa])]
#[case(TrustedCa, WrongCommonName, &[])]
#[case(TrustedCa, OverruledCommonName, &[])]
#[case(TrustedCa, Expired, &[])]
#[case(ListedWithoutItsCa, RightName, &[Webhook, RedisWithTlsCa])]
#[case(ListedWithoutItsCa, WrongName, &[RedisWithTlsCa])]
#[case(ListedWithoutItsCa, CommonNameOnly, &[RedisWithTlsCa])]
#[case(ListedWithoutItsCa, Expired, &[])]
#[case(SelfSigned, RightName, &[Webhook, Redis, RedisWithTlsCa])]
#[case(SelfSigned, WrongName, &[RedisWithTlsCa])]
#[case(SelfSigned, CommonNameOnly, &[Webhook, RedisWithTlsCa])]
#[case(SelfSigned, WrongCommonName, &[RedisWithTlsCa])]
#[case(SelfSigned, Expired, &[])]
#[case(SelfSignedAsCa, RightName, &[Webhook, RedisWithTlsCa])]
#[case(SelfSignedAsCa, WrongName, &[RedisWithTlsCa])]
#[case(SelfSignedAsCa, CommonNameOnly, &[Webhook, RedisWithTlsCa])]
#[case(SelfSignedAsCa, WrongCommonName, &[RedisWithTlsCa])]
#[case(SelfSignedAsCa, OverruledCommonName, &[RedisWithTlsCa])]
#[case(SelfSignedAsCa, Expired, &[])]
#[ignore = "slow"]
fn each_client_accepts_only_the_certificates_of_its_policy(
    #[case] origin: Origin,
    #[case] content: Content,
    #[case] accepted_by: &[Client],
    #[values("localhost", "127.0.0.1")] name: &str,
) {
    let host = Host::new(LockFiles);
    let certificates = issue(origin, content, name);
    let trusted = match origin {
        TrustedCa => certificates.ca(),
        _ => certificates.server().cert.clone(),
    };
    fs::copy(trusted, host.work.file("origin.pem")).unwrap();
    fs::copy(Certificates::new().ca(), host.work.file("other.pem")).unwrap();

    let server = Server::with().tls(&certificates, "no").start();
    let store = server.tls_url().replace("127.0.0.1", name);
    let chat = Chat::with_certificates(certificates);
    let hook = chat.url().replace("localhost", name);

    for (file, accepted_by) in [("origin.pem", accepted_by), ("other.pem", &[])] {
        for client in [Webhook, Redis, RedisWithTlsCa] {
            let (options, system_file) = match client {
                Webhook => (format!("--notify {hook}"), file),
                Redis => (format!("--url {store}"), file),
                RedisWithTlsCa => (format!("--url {store} --tls-ca {file}"), "origin.pem"),
            };

            let run = host.tasklock(&format!("--name job {options}")).sh("exit 3");
            let run = run.env("SSL_CERT_FILE", system_file).run();

            let is_accepted = match client {
                Webhook => !chat.take_requests().is_empty(),
                Redis | RedisWithTlsCa => run.code == Some(3),
            };
            assert_eq!(
                is_accepted,
                accepted_by.contains(&client),
                "{client:?} with {file}: {run}"
            );
            assert_eq!(
                run.stderr.contains("its certificate"),
                !is_accepted,
                "{run}"
            );
        }
    }
}

#[rstest]
#[case("*.example.test", "chat.example.test", 1)]
#[case("*.example.test", "example.test", 0)]
#[case("*.example.test", "a.chat.example.test", 0)]
#[case("*.0.0.1", "127.0.0.1", 0)]
fn a_wildcard_in_a_webhook_s_common_name_stands_for_one_label(
    #[case] common_name: &str,
    #[case] name: &str,
    #[case] messages: usize,
) {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let hosts = host.work.write("hosts", format!("127.0.0.1 {name}\n"));
    let chat = Chat::with_certificates(issue(SelfSignedAsCa, CommonNameOnly, common_name));

    let run = host
        .tasklock("--name job false")
        .env("TASKLOCK_NOTIFY", chat.url().replace("localhost", name))
        .env("SSL_CERT_FILE", chat.ca())
        .under(with_file("/etc/hosts", &hosts))
        .run();

    assert_eq!(chat.take_requests().len(), messages, "{run}");
}

/// Trusting a copy of the certificate, as the message for Redis suggests, wouldn't help.
#[test]
fn the_advice_for_a_webhook_with_the_wrong_name_is_a_new_certificate() {
    let host = Host::new(LockFiles);
    let chat = Chat::with_certificates(issue(SelfSignedAsCa, WrongName, "localhost"));

    let run = host
        .tasklock("--name job false")
        .env("TASKLOCK_NOTIFY", chat.url())
        .env("SSL_CERT_FILE", chat.ca())
        .run();

    run.expect_error(1, "name localhost: it is for wiki.test (sign one with");
}
