// A module for glibc's name service that knows one user and one host, as SSSD knows those in LDAP.

#include <arpa/inet.h>
#include <nss.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>

enum nss_status _nss_directory_getpwuid_r(uid_t uid, struct passwd *user, char *buffer, size_t size, int *error) {
    *user = (struct passwd){
        .pw_name = "alice",
        .pw_passwd = "x",
        .pw_uid = uid,
        .pw_gecos = "",
        .pw_dir = getenv("DIRECTORY_HOME"),
        .pw_shell = "/bin/sh",
    };
    return NSS_STATUS_SUCCESS;
}

enum nss_status _nss_directory_gethostbyname4_r(const char *name, struct gaih_addrtuple **addresses, char *buffer,
                                                size_t size, int *error, int *host_error, int *ttl) {
    static struct gaih_addrtuple loopback = {.family = AF_INET};
    if (strcmp(name, "redis.test") != 0) return NSS_STATUS_NOTFOUND;

    loopback.addr[0] = htonl(INADDR_LOOPBACK);
    if (*addresses) {
        **addresses = loopback;
    } else {
        *addresses = &loopback;
    }
    return NSS_STATUS_SUCCESS;
}
