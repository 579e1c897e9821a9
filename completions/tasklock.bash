# bash completion for tasklock(1). Completing the wrapped command's arguments needs bash-completion.
# The options are read from --help. The wrapped command is completed as if tasklock weren't there,
# but only after its first letter or "--" has been typed, because a list of every program would
# bury the subcommands.
#
# This file has to work in macOS's bash 3.2, which has neither mapfile nor compopt.
# shellcheck shell=bash

_tasklock()
{
    local help subcommands i word first=1 place=run option='' line='' cur=${COMP_WORDS[COMP_CWORD]}
    COMPREPLY=()
    help=$(_tasklock_help)
    subcommands=$(sed -nE 's/^  ([a-z]+) .*/\1/p' <<<"$help")
    if ((COMP_CWORD > 1)) && [[ ${COMP_WORDS[1]} == run ]]; then
        first=2
    elif ((COMP_CWORD > 1)) && grep -qxF -e "${COMP_WORDS[1]}" <<<"$subcommands"; then
        help=$(_tasklock_help "${COMP_WORDS[1]}")
        first=2 place=subcommand
    fi
    ((COMP_CWORD == 1)) || subcommands=''

    # Look for COMMAND. The shell splits words at ":" and "=", as in --url=redis://host, so the value
    # of an option continues up to the next space.
    local rest=${COMP_LINE#*"${COMP_WORDS[0]}"}
    ((first == 1)) || rest=${rest#*"${COMP_WORDS[1]}"}
    for ((i = first; i < COMP_CWORD; i++)); do
        word=${COMP_WORDS[i]}
        rest=${rest#*"$word"}
        if [[ $option ]]; then
            [[ $rest == [^[:space:]]* ]] || option=''
        elif [[ $word == : || ${COMP_WORDS[i - 1]} == : || $word == = ]]; then
            continue
        elif [[ $word == -- ]]; then
            ((i++))
            break
        elif [[ $word == -* ]]; then
            [[ $word == --* ]] || word=-${word: -1} # -vE 3
            line=$(grep -E -e "^ +(-., )?${word}[ ,.]" <<<"$help")
            [[ ! $line =~ ^[^\<]*--[a-z-]+\ \< ]] || option=$word
        elif [[ $place == run ]]; then
            break
        fi
    done
    [[ $cur != = ]] || cur=''

    # Unlike later versions, bash 3.2 doesn't split the word at "=".
    if ((i == COMP_CWORD)) && [[ ! $option && $cur =~ ^--[a-z-]+= ]]; then
        option=${cur%%=*} cur=${cur#*=}
        line=$(grep -E -e "^ +(-., )?${option}[ ,.]" <<<"$help")
    fi

    if [[ $place == subcommand && ! $option && $cur != -* ]]; then
        option=operand
        line=$(grep -E '^  [[<]' <<<"$help")
    fi
    if [[ $option ]]; then
        case $line in
            *'<FILE>'*) _tasklock_has_compopt && compopt -o filenames && _tasklock_offer -f ;;
            *'<NAME>'* | *'[NAME]'* | *'[PATTERN]'*) _tasklock_locks ;;
            *'[possible values: '*)
                line=${line##*'[possible values: '}
                _tasklock_offer -W "${line//[],]/}" ;;
        esac
        return
    fi
    if ((i == COMP_CWORD)) && [[ ${COMP_WORDS[i - 1]} != -- ]]; then
        _tasklock_offer -W "$subcommands" && return
        if [[ ! $cur || $cur == -* ]]; then
            _tasklock_offer -W "$(sed -nE 's/^ +(-.)?,? *(--[a-z-]+).*/\1 \2/p' <<<"$help")"
            return
        fi
    fi
    if declare -F _comp_command_offset >/dev/null; then
        _comp_command_offset "$i"
    elif declare -F _command_offset >/dev/null; then
        _command_offset "$i"
    elif _tasklock_has_compopt; then
        compopt -o default # file names
    fi
}

_tasklock_has_compopt()
{
    type compopt &>/dev/null
}

# Adds each line of $1 to the candidates, exactly as it is.
_tasklock_add_lines()
{
    local candidate
    while IFS= read -r candidate; do
        COMPREPLY+=("$candidate")
    done <<<"$1"
}

# Offers the candidates that start with $cur. Pass -f for files, or -W and a list of words.
# compgen expands those words, so they must never come from the store.
_tasklock_offer()
{
    local words
    # Process substitution would be simpler, but it needs /proc.
    words=$(compgen "$@" -- "$cur") && _tasklock_add_lines "$words"
}

# Condenses --help to one line per subcommand, operand and option: its name, its summary and its
# possible values.
_tasklock_help()
{
    command tasklock "$@" --help 2>/dev/null | awk '
        /^(Durations|Exit codes|Examples):$/ { exit }
        /^ *$/ { in_summary = 0; next }
        /^ +\[possible values: / { printf " %s", substr($0, 11); next }
        /^          / { if (in_summary) printf " %s", substr($0, 11); next }
        /^  / { printf "\n%s", $0; in_summary = 1 }
        END { print "" }
    '
}

# Prints the lock names, which anyone who can write to the store may have chosen. A name is left out
# if it has an invisible character, or if it starts with a dash and could pass for an option.
_tasklock_names()
{
    command tasklock list --json 2>/dev/null |
        LC_ALL=C sed -nE 's/.*,"name":"(([^"\\]|\\["\\])*)".*/\1/p' | LC_ALL=C sed -E '/^-/d; s/\\(.)/\1/g'
}

# Offers the lock names that start with the word at the cursor. Readline inserts a candidate exactly
# as it is, so each one is quoted here.
_tasklock_locks()
{
    local typed='' kept='' quote='' option_prefix='' name endings=()
    _tasklock_read_word || return
    [[ $typed != --*=* ]] || option_prefix=${typed%%=*}=

    while IFS= read -r name; do
        [[ $name && $option_prefix$name == "$typed"* ]] || continue
        name=$option_prefix$name
        endings+=("${name#"$kept"}")
    done <<<"$(_tasklock_names)"
    ((${#endings[@]})) || return

    # Readline merges a candidate's opening quote with the one that the user has typed. Inside double
    # quotes, "!" can't be escaped without leaving the backslash in the name.
    local quoting
    case $quote in
        \') quoting="s/'/'\\\\''/g; s/.*/'&'/" ;;
        \") quoting='s/["$`\\]/\\&/g; s/!/"\\!"/g; s/.*/"&"/' ;;
        *) quoting='s/[][ !"#$&'\''()*;<>?\\^`{|}~]/\\&/g' ;;
    esac
    _tasklock_add_lines "$(printf '%s\n' "${endings[@]}" | LC_ALL=C sed "$quoting")"
}

# Reads the word in front of the cursor without evaluating it, and sets these variables of the caller:
#
#   typed  the word without its quotes and backslashes
#   quote  the quote that is still open, if any
#   kept   the start of $typed that readline won't replace, which ends at the open quote, or else at
#          the last character from COMP_WORDBREAKS, such as a colon
#
# Fails if the word has an expansion, because then its value is unknown.
_tasklock_read_word()
{
    local text=${COMP_LINE:0:COMP_POINT} index char before_quote='' has_expansion=''
    for ((index = 0; index < ${#text}; index++)); do
        char=${text:index:1}
        if [[ $char == "$quote" ]]; then
            quote=''
        elif [[ $quote == \' ]]; then
            typed+=$char
        elif [[ $char == \\ ]]; then
            ((++index))
            char=${text:index:1}
            [[ ! $quote || $char != [^\"\$\`\\] ]] || typed+=\\
            typed+=$char
        elif [[ $char == [\$\`] ]]; then
            has_expansion=1
        elif [[ $quote ]]; then
            typed+=$char
        elif [[ $char == [\'\"] ]]; then
            quote=$char before_quote=$typed
        elif [[ $char == [$' \t\n'] ]]; then
            typed='' kept='' has_expansion=''
        else
            # Readline replaces an "@" together with the text after it.
            [[ $COMP_WORDBREAKS != *"$char"* ]] || kept=$typed${char#@}
            typed+=$char
        fi
    done
    [[ ! $quote ]] || kept=$before_quote
    [[ ! $has_expansion ]]
}

if _tasklock_has_compopt; then
    complete -F _tasklock tasklock
else
    # Let readline complete and quote a file name whenever there is no other candidate.
    complete -o default -F _tasklock tasklock
fi
