// deny_proc all|others PROGRAM [ARGUMENT]...: uses Landlock to keep a program from reading /proc, or from
// reading anything there but its own entry. Exits with 125 if the kernel has no Landlock.

#define _GNU_SOURCE
#include <dirent.h>
#include <fcntl.h>
#include <stdint.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

// Older systems have no header for Landlock.
enum { CREATE_RULESET = 444, ADD_RULE, RESTRICT_SELF };
enum { PATH_BENEATH = 1, READ_FILE = 4, READ_DIRECTORY = 8 };

struct __attribute__((packed)) rule {
    uint64_t access;
    int32_t directory;
};

static void allow(int ruleset, int parent, const char *path) {
    struct rule rule = {READ_FILE | READ_DIRECTORY, openat(parent, path, O_PATH | O_DIRECTORY | O_CLOEXEC)};
    if (rule.directory >= 0) syscall(ADD_RULE, ruleset, PATH_BENEATH, &rule, 0);
}

int main(int argc, char **argv) {
    uint64_t handled = READ_FILE | READ_DIRECTORY;
    int ruleset = syscall(CREATE_RULESET, &handled, sizeof handled, 0);
    DIR *root = opendir("/");
    if (argc < 3 || ruleset < 0 || !root) return 125;

    for (struct dirent *entry; (entry = readdir(root));) {
        if (entry->d_name[0] != '.' && strcmp(entry->d_name, "proc")) allow(ruleset, dirfd(root), entry->d_name);
    }
    if (!strcmp(argv[1], "others")) allow(ruleset, dirfd(root), "proc/self");

    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || syscall(RESTRICT_SELF, ruleset, 0)) return 125;
    if (open("/proc/1/status", O_RDONLY) >= 0) return 1;
    execvp(argv[2], argv + 2);
    return 1;
}
