//! A hook that is a URL, to which tasklock posts the message itself.
//!
//! Anyone who knows the URL can post to the channel, so only its host is ever shown. `chat.rs` builds
//! the text, and `http.rs` makes the request.

mod chat;
mod http;

use std::ffi::OsStr;
use std::os::fd::AsFd;
use std::path::Path;

use serde_json::json;
use ureq::http::Uri;

use super::notification::Notification;
use crate::process::hook::{HookError, TIME_LIMIT};
use crate::sys::final_wait::FinalWait;
use crate::sys::mailbox::Mailbox;
use crate::sys::thread;

/// This type has no `Debug` or `Display`, so that its URL can't be printed by accident.
pub struct Webhook {
    url: Uri,
}

/// What is wrong with a hook's URL. The message never quotes the URL.
#[derive(Debug, thiserror::Error)]
pub enum MalformedUrl {
    #[error("it has to start with https:// or http://")]
    Scheme,
    #[error("its host name or port is invalid")]
    Address,
    #[error("it has no host name, or a character that must be percent-encoded, such as a space")]
    Syntax,
}

impl Webhook {
    /// Parses the value of `--notify`. Returns `None` if the value is a shell command.
    pub fn parse(hook: &OsStr) -> Result<Option<Webhook>, MalformedUrl> {
        let hook = hook.to_string_lossy();
        let hook = hook.trim();
        if !looks_like_url(hook) {
            return Ok(None);
        }

        let (scheme, _) = hook.split_once("://").ok_or(MalformedUrl::Scheme)?;
        if !matches!(scheme.to_ascii_lowercase().as_str(), "http" | "https") {
            return Err(MalformedUrl::Scheme);
        }

        let url: Uri = hook.parse().map_err(|_| MalformedUrl::Syntax)?;
        if !has_valid_address(&url) {
            return Err(MalformedUrl::Address);
        }
        Ok(Some(Webhook { url }))
    }

    pub fn host(&self) -> &str {
        self.url.host().unwrap_or_default()
    }

    /// The strings to mask in a job's recorded output. The path and the query also count by
    /// themselves, because an HTTP client's log shows them apart from the host.
    pub fn secrets(&self) -> Vec<String> {
        let path = self.url.path();
        let mut secrets = vec![self.url.to_string(), path.to_owned()];
        secrets.extend(self.url.query().map(str::to_owned));

        // PHP's JSON escapes slashes.
        secrets.push(path.replace('/', r"\/"));
        secrets
    }

    /// Posts `notification`, and waits for the result as for a hook that is a command.
    pub(super) fn post(&self, notification: &Notification) -> Result<(), HookError> {
        // Google Chat rejects a message with any field that it doesn't know.
        let body = json!({ "text": chat::text(notification) }).to_string();

        // The request gets a thread, because neither a signal nor a timeout can end a name lookup.
        let mut wait = FinalWait::begin(Some(TIME_LIMIT)).map_err(HookError::NotRun)?;
        let results = Mailbox::new().map_err(HookError::NotRun)?;
        let sender = results.sender();
        let url = self.url.clone();
        thread::spawn("webhook", move || sender.send(http::post(&url, &body)))
            .map_err(HookError::NotRun)?;

        let result = wait.until(&[results.as_fd()], || results.take())?;
        result.map_err(|error| HookError::NotPosted {
            host: self.host().to_owned(),
            reason: error.to_string(),
        })
    }
}

/// Whether `hook` starts with a scheme or a host name, which no command does. A mistyped or quoted URL
/// counts too, because the shell would repeat it in an error message.
fn looks_like_url(hook: &str) -> bool {
    let unquoted = hook.trim_start_matches(['"', '\'', '<']);
    let after_scheme = unquoted.trim_start_matches(|c: char| c.is_ascii_alphabetic());
    after_scheme.starts_with(":/") || unquoted.starts_with("https//") || starts_with_host(unquoted)
}

/// Tells `chat.example.com/path` from a relative command such as `hooks.d/notify`.
fn starts_with_host(hook: &str) -> bool {
    let Some((start, _)) = hook.split_once('/') else {
        return false;
    };

    let is_host_name = start.starts_with(char::is_alphanumeric)
        && start.contains(['.', ':'])
        && start
            .chars()
            .all(|c| c.is_alphanumeric() || ".:-".contains(c));
    is_host_name && !hook.contains(' ') && !Path::new(start).exists()
}

/// [`Uri`] accepts an empty host, and ignores a port that isn't a 16-bit number.
fn has_valid_address(url: &Uri) -> bool {
    url.authority().is_some_and(|authority| {
        let has_port = !authority.as_str().ends_with(authority.host());
        !authority.host().is_empty() && has_port == authority.port().is_some()
    })
}
