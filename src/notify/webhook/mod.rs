//! A hook that is a URL, to which tasklock posts the message itself.
//!
//! Anyone who knows the URL can post to the channel, so only its host is ever shown. `chat.rs` builds
//! the text, and `http.rs` makes the request.

mod chat;
mod environment;
mod http;
mod proxy;
mod tls;

use std::ffi::OsStr;
use std::os::fd::AsFd;
use std::path::Path;
use std::time::Duration;

use serde_json::json;
use ureq::http::Uri;

use self::chat::Escaping;
use self::environment::Environment;
use super::notification::Notification;
use crate::process::hook::{HookError, TIME_LIMIT};
use crate::sys::final_wait::FinalWait;
use crate::sys::mailbox::Mailbox;
use crate::sys::spawn::Variable;
use crate::sys::{Tick, thread};
use crate::text::{pasted, shell};

/// This type has no `Debug` or `Display`, so that its URL can't be printed by accident.
pub struct Webhook {
    url: Uri,
}

/// What is wrong with a hook's URL. The message never quotes the URL.
#[derive(Debug, thiserror::Error)]
pub enum MalformedUrl {
    #[error("it has to start with https:// or http://")]
    Scheme,
    #[error(
        "it only sets a variable, so replace it with a URL that starts with https:// or http://"
    )]
    Assignment,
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

        // The shell would run a pasted line such as `export CHAT_URL="https://…"` with success, so every
        // alert would count as delivered.
        if shell::only_assigns_variables(pasted::unquote(hook)) {
            return Err(MalformedUrl::Assignment);
        }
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

    /// The strings to mask in a job's recorded output. An HTTP client's log shows the path and the query
    /// apart from the host, so they also count by themselves, except for a path such as the ntfy topic
    /// `/backups`, which may just as well be a directory.
    pub fn secrets(&self) -> Vec<String> {
        /// A single segment of this length is an ID, unless a query shows that it is a topic.
        const ID_LENGTH: usize = 20;

        let path = self.url.path();
        let query = self.url.query();
        let authority = self
            .url
            .authority()
            .map_or("", |authority| authority.as_str());
        let has_several_segments = path.trim_matches('/').contains('/');

        let mut secrets = vec![self.url.to_string()];
        secrets.extend(query.map(str::to_owned));
        if has_several_segments || (query.is_none() && path.len() > ID_LENGTH) {
            secrets.push(path.to_owned());
        } else if path != "/" {
            secrets.extend([
                format!("{authority}{path}"),
                format!("POST {path}"),
                format!("{path}?"),
            ]);
        }

        // PHP's JSON escapes slashes.
        let escaped = Vec::from_iter(secrets.iter().map(|secret| secret.replace('/', r"\/")));
        [secrets, escaped].concat()
    }

    /// Posts `notification`, and waits for the result as for a hook that is a command. `variables` are
    /// the changes that such a hook's environment would have. Returns the HTTP status.
    pub(super) fn post(
        &self,
        notification: &Notification,
        variables: &[Variable],
    ) -> Result<u16, HookError> {
        // Google Chat rejects a message with any field that it doesn't know.
        let text = chat::text(notification, Escaping::for_host(self.host()));
        let body = json!({ "text": text }).to_string();
        let environment = Environment(variables.to_vec());

        // Let the request time out first, because it can give a better reason.
        let deadline = Tick::now() + (TIME_LIMIT - Duration::from_millis(500));

        // The request gets a thread, because neither a signal nor a timeout can end a name lookup.
        let mut wait = FinalWait::begin(Some(TIME_LIMIT)).map_err(HookError::NotRun)?;
        let results = Mailbox::new().map_err(HookError::NotRun)?;
        let sender = results.sender();
        let url = self.url.clone();
        thread::spawn("webhook", move || {
            sender.send(http::post(&url, &body, &environment, deadline))
        })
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
    // Quotes and brackets come in many forms, so skip everything that can't start a scheme or a path.
    let unquoted = hook.trim_start_matches(|c: char| !c.is_alphanumeric() && !"./~$".contains(c));
    let after_scheme =
        unquoted.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || "+-.".contains(c));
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
