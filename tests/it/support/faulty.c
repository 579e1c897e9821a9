// faulty CALL FILE SWITCH PROGRAM [ARGUMENT]...: runs a program for which one kind of access to FILE fails with EIO, as on a
// failing disk or network share. The fault lasts for as long as the file SWITCH exists, and each
// failed access adds a line to that file.
//
// CALL is "stat" (by path), "fstat" (by descriptor), "readlink", or "read" (only of the start of FILE). With
// "quota", writes to FILE fail with EDQUOT instead.

#include "answers.h"

static const char *failing_call, *failing_file, *switch_file;

// Whether the path in this argument of the call is FILE.
static int is_failing_path(struct call *call, int argument) {
    char path[4096] = {0};
    int memory = open_proc(call, "mem", O_RDONLY);
    pread(memory, path, strlen(failing_file) + 1, call->asked.data.args[argument]);
    close(memory);
    return !strcmp(path, failing_file);
}

// Whether the first argument of the call is a descriptor of FILE.
static int is_failing_descriptor(struct call *call) {
    char link[64], path[4096] = {0};
    snprintf(link, sizeof link, "/proc/%d/fd/%d", call->asked.pid, (int)call->asked.data.args[0]);
    readlink(link, path, sizeof path - 1);
    return !strcmp(path, failing_file);
}

static int is_failing(struct call *call) {
    const __u64 *args = call->asked.data.args;
    switch (call->asked.data.nr) {
    case SYS_statx:
        if (args[2] & AT_EMPTY_PATH) return !strcmp(failing_call, "fstat") && is_failing_descriptor(call);
        return !strcmp(failing_call, "stat") && is_failing_path(call, 1);
    case SYS_pread64:
        return !strcmp(failing_call, "read") && args[3] == 0 && is_failing_descriptor(call);
    case SYS_pwrite64:
        return !strcmp(failing_call, "quota") && is_failing_descriptor(call);
    case SYS_readlinkat:
        return !strcmp(failing_call, "readlink") && is_failing_path(call, 1);
    default: // readlink, on the architectures that have it
        return !strcmp(failing_call, "readlink") && is_failing_path(call, 0);
    }
}

static void answer(struct call *call) {
    int record = is_failing(call) ? open(switch_file, O_WRONLY | O_APPEND) : -1;
    if (record < 0) return let_kernel_answer(call);
    dprintf(record, "%s\n", failing_call);
    close(record);

    call->reply.error = strcmp(failing_call, "quota") ? -EIO : -EDQUOT;
}

int main(int argc, char **argv) {
    static const int calls[] = {
        SYS_statx, SYS_pread64, SYS_pwrite64, SYS_readlinkat,
#ifdef SYS_readlink
        SYS_readlink,
#endif
    };
    if (argc < 5) return 64;
    failing_call = argv[1];
    failing_file = argv[2];
    switch_file = argv[3];
    return run(argv + 4, calls, sizeof calls / sizeof *calls, answer);
}
