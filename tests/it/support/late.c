// late PROGRAM [ARGUMENT]...: runs a program whose calls to setsid(2) are delayed, as on a busy machine. A call
// creates the file `delayed`, and returns once the file `go` exists.

#include "answers.h"

#include <signal.h>

static void answer(struct call *call) {
    // We share the program's process group, and have to keep answering after Ctrl-Z.
    signal(SIGTSTP, SIG_IGN);

    FILE *file = fopen("delayed", "w");
    fputs("setsid\n", file);
    fclose(file);

    while (access("go", F_OK) != 0) usleep(10000);
    let_kernel_answer(call);
}

int main(int argc, char **argv) {
    static const int calls[] = {SYS_setsid};
    if (argc < 2) return 64;
    return run(argv + 1, calls, 1, answer);
}
