//! Tests for finding and parsing store URLs. `hunter2` stands for a password, which must never appear
//! in a message.

use super::*;

#[test]
fn a_single_url_is_found_however_it_is_written() {
    const URL: &str = "redis://:p=w'#d@h/1";
    for text in [
        "{}",
        "  {}\r\n\r\n",
        "TASKLOCK_URL={}",
        "export TASKLOCK_URL=\"{}\"",
        "url = \"{}\" # production",
        "url: {}",
        "“{}”",
        "url = “{}”",
        "\u{200b}{}\u{a0}",
        "# production\n{}",
        "HOST=h\nOTHER=http://h\nTASKLOCK_URL={}\n",
        "{} # production",
    ] {
        assert_eq!(find_url(&text.replace("{}", URL)), URL, "{text}");
    }
}

#[test]
fn text_without_exactly_one_url_is_left_unchanged() {
    for text in [
        "",
        "hunter2",
        "http://h",
        "redis://a\nredis://b",
        "redis://h\n/5",
        "URL=redis://h\n\n:7",
        "URL=http://h",
        "redis",
    ] {
        assert_eq!(find_url(text), text);
    }
    assert_eq!(find_url("local:"), "local:");
    assert_eq!(find_url("redis://:hunter2 @h"), "redis://:hunter2 @h");
}

fn parse(url: &str) -> Result<Location, InvalidSetting> {
    super::parse(url, &TlsFiles::default(), &PasswordFile::None, "")
}

#[test]
fn a_url_is_shown_without_credentials() {
    for (url, shown) in [
        ("local:", "local:"),
        ("local:/run/lock", "local:/run/lock"),
        ("local:///run/lock", "local:/run/lock"),
        ("redis://h", "redis://h:6379"),
        ("REDISS://:hunter2@[::1]:7/2", "rediss://[::1]:7/2"),
        (
            "unix:///run/r.sock?db=3&user=me&pass=hunter2",
            "unix:///run/r.sock?db=3",
        ),
        (
            "redis+sentinel://me:hunter2@a,b:7/my-m/1",
            "redis+sentinel://a:26379,b:7/my-m/1",
        ),
        (
            "rediss+cluster://:hunter2@a,[::1]",
            "rediss+cluster://a:6379,[::1]:6379",
        ),
        ("redis+cluster://a,b/1", "redis+cluster://a:6379,b:6379/1"),
        ("valkey://h", "redis://h:6379"),
        ("valkeys+cluster://h", "rediss+cluster://h:6379"),
        ("redis://:hunter2@h?db=1", "redis://h:6379/1"),
        ("redis://:$hunter2@h", "redis://h:6379"),
        ("redis+sentinel://h/m?db=1", "redis+sentinel://h:26379/m/1"),
    ] {
        assert_eq!(parse(url).unwrap().to_string(), shown);
        assert!(!format!("{:?}", parse(url)).contains("hunter2"), "{url}");
    }
}

#[test]
fn credentials_are_decoded() {
    for url in [
        "redis://m%C3%A9:p%40s%@h",
        "unix:///s?user=m%C3%A9&pass=p%40s%",
    ] {
        let Location::Redis { target, .. } = parse(url).unwrap() else {
            panic!("{url}")
        };
        let login = target.first_server().login();
        assert_eq!(
            (login.username.as_deref(), login.password.as_deref()),
            (Some("mé"), Some("p@s%"))
        );
    }
}

#[test]
fn an_invalid_url_is_explained_without_revealing_the_password() {
    for (url, reason) in [
        ("", "no known scheme"),
        ("hunter2", "no known scheme"),
        (
            "$REDIS_URL",
            "contains an unexpanded environment variable: cron, ",
        ),
        (
            "redis://:hunter2@$REDIS_HOST:${PORT}",
            "contains an unexpanded environment variable: cron, ",
        ),
        ("http://hunter2@h", "no known scheme"),
        ("redis://a redis://:hunter2@b", "more than one store URL"),
        ("redis://a,redis://:hunter2@b", "more than one store URL"),
        ("redis://:hunter2 @h", "whitespace"),
        ("redis://:hunter2\n@h", "a line break"),
        ("redis:hunter2@h", "has no \"//\""),
        ("redis://:hunter2@", "no valid host"),
        ("redis://:hunter2@h:0", "no valid host"),
        ("redis://:::hunter2", "no valid host"),
        ("redis://::1", "needs brackets around the IPv6 address"),
        (
            "redis+cluster://a,fd00::5:6379",
            "needs brackets around the IPv6 address",
        ),
        ("redis://:hunter/2@h", "contains \"/\": write it as %2F"),
        ("redis://me:6/hunter2@h", "contains \"/\": write it as %2F"),
        ("redis://:hunter?2@h", "contains \"?\": write it as %3F"),
        (
            "rediss://:hunter2@h?ssl_cert_reqs=none",
            "\"ssl_cert_reqs\": with rediss://, tasklock verifies",
        ),
        ("redis://h?timeout=5", "\"timeout\": use --store-timeout"),
        (
            "redis://h?password=hunter2",
            "\"password\": put credentials before the host",
        ),
        ("redis://h?hunter2", "without unknown options"),
        ("redis://h?family=hunter2", "\"family\": tasklock manages"),
        (
            "redis://h?family=0&ssl=true",
            "begin the URL with rediss://",
        ),
        ("redis://h/hunter2", "not a number"),
        (
            "redis://a,b",
            "has several hosts, which need redis+sentinel://",
        ),
        ("redis+sentinel://h", "does not name the master"),
        (
            "redis+sentinel://h/sentinel_password=hunter2",
            "does not name the master",
        ),
        ("unix://hunter2", "no absolute path"),
        (
            "unix:///s?passwd=hunter2",
            "it only supports db=…, user=…, pass=…",
        ),
        ("local:run", "an absolute path"),
        ("local://h/run", "an absolute path"),
    ] {
        let error = parse(url).unwrap_err();
        assert!(error.message.contains(reason), "{url}: {error}");
        assert!(!error.message.contains("hunter"), "{url}: {error}");
    }
}

#[test]
fn an_applications_choice_of_the_ip_version_is_ignored() {
    for url in [
        "redis://h/1?family=0",
        "redis://h?family=4&db=1",
        "redis://h?db=1&family=6",
    ] {
        assert_eq!(parse(url).unwrap().to_string(), "redis://h:6379/1");
    }
}
