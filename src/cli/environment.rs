//! The environment variables that tasklock reads and sets, for the man page and the
//! reference. The variables that set options are not listed here, because they are derived
//! from the options themselves (see [`super::options`]).

/// The introduction to the list of environment variables that correspond to options.
pub const OPTIONS_INTRODUCTION: &str = "Each of the following environment variables sets the \
    option of the same name. The command line overrides these variables. The variables in turn \
    override the configuration files. For an option that takes no value, set the variable to \
    `true` or `false`. Most variables count as unset when they are empty. An empty TASKLOCK_URL or \
    TASKLOCK_URL_FILE, however, is an error, so that a missing CI secret can't turn a distributed \
    lock into a local one.";

/// The paragraph that introduces [`SET_FOR_COMMAND`].
pub const COMMAND_INTRODUCTION: &str = "The command inherits tasklock's environment, including any \
    password in TASKLOCK_URL. Store options from the command line, such as --url, are passed on as \
    environment variables too, so that a nested tasklock uses the same store. In addition, \
    tasklock sets these variables:";

/// The variables that tell the command about its lock, each with its description.
pub const SET_FOR_COMMAND: [(&str, &str); 7] = [
    ("TASKLOCK_NAME", "The name of the lock."),
    (
        "TASKLOCK_FENCE",
        "The fencing token: an integer that is larger for each new holder of the same lock and \
         slot. A database can compare fencing tokens to reject writes from a job that has lost its \
         lock.",
    ),
    (
        "TASKLOCK_TOKEN",
        "A secret that proves that this run holds the lock. `tasklock check` uses it.",
    ),
    (
        "TASKLOCK_HELD",
        "Normally 1. It is 0 if `--on-unavailable run` started the command without the lock.",
    ),
    (
        "TASKLOCK_SLOT",
        "The number of the slot that this run holds, counting from 0. It is set only with --slots.",
    ),
    (
        "TASKLOCK_CHAIN",
        "Lets a nested run notice a deadlock. Pass it on.",
    ),
    (
        "TASKLOCK_NOTIFIED",
        "Keeps nested runs from reporting one failure twice. Pass it on.",
    ),
];

/// The paragraph that introduces [`SET_FOR_HOOK`].
pub const HOOK_INTRODUCTION: &str = "The hook of --notify inherits tasklock's environment and the \
    store options, but not tasklock's secrets: TASKLOCK_TOKEN and the hook itself are removed, and \
    so is any TASKLOCK_ variable that contains a password. In addition, tasklock sets these \
    variables:";

/// The variables that tell the `--notify` hook what happened, each with its description.
pub const SET_FOR_HOOK: [(&str, &str); 6] = [
    ("TASKLOCK_NAME", "The name of the lock."),
    (
        "TASKLOCK_MESSAGE",
        "One line that names the job and the host, and says what happened.",
    ),
    (
        "TASKLOCK_OUTPUT",
        "With --record-output, the end of a failed command's output, masked as in `tasklock logs`. \
         Otherwise, it is empty.",
    ),
    (
        "TASKLOCK_EVENT",
        "What happened: `misconfigured`, `failed`, `unavailable` or `crashed`. With --notify-all, \
         it can also be `terminated`, `outage` or `recovered`. `status --alert` sends `overdue`.",
    ),
    (
        "TASKLOCK_RETRY",
        "`yes` if a waiting run will try the failed job again, `no` if the attempts are used up or \
         nobody is waiting, and empty if tasklock can't tell, as for any run without --once-since, \
         --once-per or --once-key.",
    ),
    (
        "TASKLOCK_FAILURES",
        "The number of failed runs in a row, including the one that is being reported. After a \
         success, it is the length of the series that has ended. It is empty if the store couldn't \
         be reached, and for `status --alert`.",
    ),
];

/// Standard environment variables that tasklock also reads, each with its description.
pub const ALSO_READ: [(&str, &str); 9] = [
    (
        "HOME",
        "The directory that contains `.config/tasklock/config.toml`. If HOME isn't set, or can't be \
         entered while nothing else sets a URL, tasklock asks the user database.",
    ),
    (
        "PATH",
        "The directories in which tasklock searches for the command.",
    ),
    ("SHELL", "The shell that runs the text of `-c`."),
    (
        "TZ, TZDIR",
        "The time zone for --once-since and for the times in messages, and the directory that \
         contains the time zone database.",
    ),
    (
        "SUDO_USER, LOGNAME, USER",
        "The holder's user name is SUDO_USER, or else comes from the user database, LOGNAME or \
         USER.",
    ),
    (
        "SSL_CERT_FILE, SSL_CERT_DIR",
        "Where to find the trusted CA certificates if --tls-ca isn't given.",
    ),
    (
        "CI",
        "If CI is set to anything other than `false`, a waiting run prints a message every five \
         minutes, because some CI services cancel jobs that stay silent.",
    ),
    (
        "NO_COLOR, TERM",
        "Setting NO_COLOR, or setting TERM to `dumb`, turns off all color.",
    ),
    (
        "COLUMNS",
        "The maximum width of tables and charts when the output isn't a terminal, for example \
         under watch(1).",
    ),
];
