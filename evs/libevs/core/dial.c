#include "dial.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

/* make_address fills in a. "@name" is an abstract socket. It returns false if the path is too long or empty. */
static bool make_address(const char *path, struct sockaddr_un *a, socklen_t *len)
{
	size_t n = strlen(path);
	if (n == 0 || n >= sizeof a->sun_path)
		return false;
	memset(a, 0, sizeof *a);
	a->sun_family = AF_UNIX;
	memcpy(a->sun_path, path, n);
	*len = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + n);
	if (path[0] == '@')
		a->sun_path[0] = 0;
	else
		(*len)++;
	return true;
}

/* is_private reports whether dir belongs to this user, and other users cannot write to it. */
static bool is_private(const char *dir)
{
	struct stat s;
	return lstat(dir, &s) == 0 && S_ISDIR(s.st_mode) && (s.st_mode & 022) == 0 && s.st_uid == geteuid();
}

/*
 * is_listening reports whether a process has the stream socket at path open. It does not
 * connect: a datagram socket cannot connect to a stream socket, and the error is another
 * one if no process has that open.
 */
static bool is_listening(const char *path)
{
	struct sockaddr_un a;
	socklen_t len;
	int fd = make_address(path, &a, &len) ? socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0) : -1;
	if (fd < 0)
		return false;
	bool listening = connect(fd, (struct sockaddr *)&a, len) < 0 && errno == EPROTOTYPE;
	close(fd);
	return listening;
}

/*
 * find_socket returns the daemon to use if the program names none, as evs.Dial does in Go:
 *
 *  1. $STAMPEDE_SOCKET, if it is set;
 *  2. this user's own daemon (stampede daemon --dev), if it runs. Its socket is in a
 *     directory that only this user can write to: another user's socket is never used;
 *  3. the daemon of the system.
 *
 * The path may be in buffer.
 */
static const char *find_socket(char *buffer, size_t size)
{
	const char *path = getenv("STAMPEDE_SOCKET");
	if (path != NULL && path[0] != 0)
		return path;
	const char *run = getenv("XDG_RUNTIME_DIR"), *tmp = getenv("TMPDIR");
	int dir_len;
	if (run != NULL && run[0] != 0 && is_private(run))
		dir_len = snprintf(buffer, size, "%s/stampede", run);
	else
		dir_len = snprintf(buffer, size, "%s/stampede-%u", tmp != NULL && tmp[0] != 0 ? tmp : "/tmp", (unsigned)geteuid());
	static const char name[] = "/stampede.sock";
	if (dir_len < 0 || dir_len + sizeof name > size || !is_private(buffer))
		return SYSTEM_SOCKET;
	memcpy(buffer + dir_len, name, sizeof name);
	return is_listening(buffer) ? buffer : SYSTEM_SOCKET;
}

/* is_network_address reports whether a path is a URL, an address with a port, or a port alone. No daemon will ever appear there. */
static bool is_network_address(const char *path)
{
	const char *colon = strrchr(path, ':');
	const char *port = colon != NULL ? colon + 1 : path;
	bool has_port = port[0] != 0 && port[strspn(port, "0123456789")] == 0 && strchr(path, '/') == NULL;
	return has_port || strstr(path, "://") != NULL;
}

cs_error_t dial(struct connection *c, const char *path)
{
	char found[sizeof(struct sockaddr_un)];
	if (path == NULL || path[0] == 0)
		path = find_socket(found, sizeof found);
	struct sockaddr_un a;
	socklen_t len;
	if (!make_address(path, &a, &len)) {
		error_set(c, "%s: the path of a socket has 1 to %zu bytes", path, sizeof a.sun_path - 1);
		return CS_ERR_INVALID_PARAM;
	}
	_Static_assert(sizeof c->path == sizeof a.sun_path, "every valid path fits");
	strcpy(c->path, path);
	c->request_fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (c->request_fd < 0) {
		int error = errno;
		error_set(c, "cannot create a socket: %s", strerror(error));
		return error == EMFILE || error == ENFILE ? CS_ERR_NO_RESOURCES : CS_ERR_LIBRARY;
	}
	if (connect(c->request_fd, (struct sockaddr *)&a, len) < 0) {
		int error = errno;
		if (error == ENOENT && is_network_address(path)) {
			error_set(c, "%s looks like a network address: give the path of the daemon's socket on this host", path);
			return CS_ERR_INVALID_PARAM;
		}
		if (error == ENOENT || error == ECONNREFUSED)
			error_set(c, "no daemon runs at %s: start one, for example with stampede daemon --dev, or set STAMPEDE_SOCKET", path);
		else
			error_set(c, "cannot connect to the daemon at %s: %s", path, strerror(error));
		if (error == ENOTDIR || error == ELOOP || error == EPROTOTYPE) /* No daemon can ever listen there. */
			return CS_ERR_INVALID_PARAM;
		return error == EACCES || error == EPERM ? CS_ERR_SECURITY : CS_ERR_TRY_AGAIN;
	}
	return CS_OK;
}
