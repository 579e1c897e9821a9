# fish completion for tasklock(1).
# The options are read from --help. The wrapped command is completed as if tasklock weren't there,
# but only after its first letter or "--" has been typed, because a list of every program would
# bury the subcommands.

# Condenses --help to one line per subcommand, operand and option: its name, its summary and its
# possible values.
function __tasklock_help
    command tasklock $argv --help 2>/dev/null | awk '
        /^(Durations|Exit codes|Examples):$/ { exit }
        /^ *$/ { in_summary = 0; next }
        /^ +\[possible values: / { printf " %s", substr($0, 11); next }
        /^          / { if (in_summary) printf " %s", substr($0, 11); next }
        /^  / { printf "\n%s", $0; in_summary = 1 }
        END { print "" }
    '
end

function __tasklock
    set -l words (commandline -opc)[2..]
    set -l current (commandline -ct)
    set -l help (__tasklock_help)
    set -l subcommands (string replace -rf '^  ([a-z]+) +(.*)' '$1\t$2' -- $help)
    set -l place run
    if test "$words[1]" = run
        set -e words[1]
        set subcommands
    else if contains -- "$words[1]" (string split -f1 \t -- $subcommands)
        set place subcommand
        set help (__tasklock_help $words[1])
        set -e words[1]
        set subcommands
    else if set -q words[1]
        set subcommands
    end

    # Look for COMMAND. While an option is waiting for its value, $option holds its line of help.
    set -l option
    while set -q words[1]
        set -l word $words[1]
        if set -q option[1]
            set option
        else if test "$word" = --
            set -e words[1]
            set place command
            break
        else if string match -q -- '-*' $word
            string match -q -- '--*' $word; or set word -(string sub -s -1 -- $word) # -vE 3
            set option (string match -r -- "^ +(?:-., )?$word(?:, --[a-z-]+)? <.*" $help)
        else if test $place = run
            set place command
            break
        end
        set -e words[1]
    end

    set -l start
    if string match -qr -- '^--[a-z-]+=' $current
        set start (string replace -r '=.*' '=' -- $current)
        set option (string match -r -- "^ +(?:-., )?"(string trim -rc = -- $start)" <.*" $help)
    end
    if test $place = subcommand; and not set -q option[1]; and not string match -q -- '-*' $current
        set option (string match -r '^  [<[].*' -- $help)
    end
    if set -q option[1]
        if string match -q '*<FILE>*' $option
            set option (__fish_complete_path (string replace -- "$start" '' $current))
        else if string match -qr '[<[](NAME|PATTERN)[]>]' $option
            set option (__tasklock_locks)
        else
            set option (string replace -rf '.*possible values: (.*)\].*' '$1' -- $option | string split ', ')
        end
        printf '%s\n' "$start"$option
    else if test $place = run; and string match -- "$current*" $subcommands
        # A subcommand matches, so offer nothing else.
    else if test $place != command; and string match -qr -- '^(-|$)' $current
        string replace -rf '^ +(-.)?,? *(--[a-z-]+)(?: <[^>]+>)?[. ]+(.*)' '$2\t$3\n$1\t$3' -- $help | string match -- '-*'
    else if test $place != subcommand
        complete -C (string join ' ' -- (string escape -- $words) $current)
    end
end

# Prints the lock names, which anyone who can write to the store may have chosen. A name is left out
# if it has an invisible character, or if it starts with a dash and could pass for an option. So is
# a name that starts with a tilde, which fish would insert unquoted.
function __tasklock_locks
    command tasklock list --json 2>/dev/null |
        string replace -rf '^.*,"name":"((?![-~])(?:[^"\x5c]|\x5c["\x5c])*)".*' '$1' |
        string replace -ra '\x5c(.)' '$1'
end

complete -c tasklock -f -a '(__tasklock)'
