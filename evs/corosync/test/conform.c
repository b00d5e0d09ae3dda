/* The main program, the checks, and the processes of a test. */
#include "conform.h"

#include <stdarg.h>
#include <sys/prctl.h>

unsigned host;

static struct { const char *suite, *name; void (*run)(void); } rows[128];
static size_t row_cnt;

void add_row(const char *suite, const char *name, void (*run)(void))
{
	CHECK(row_cnt < COUNT(rows));
	rows[row_cnt++] = (__typeof__(*rows)){suite, name, run};
}

void fail(const char *file, int line, const char *format, ...)
{
	va_list args;
	va_start(args, format);
	fprintf(stderr, "%s:%d: ", file, line);
	vfprintf(stderr, format, args);
	fputc('\n', stderr);
	_exit(1);
}

void check_equal(const char *file, int line, const char *what, long long got, long long want)
{
	if (got != want)
		fail(file, line, "%s is %lld, want %lld", what, got, want);
}

void check_text(const char *file, int line, const char *got, const char *format, ...)
{
	char want[512];
	va_list args;
	va_start(args, format);
	vsnprintf(want, sizeof want, format, args);
	va_end(args);
	if (strcmp(got, want) != 0)
		fail(file, line, "got \"%s\", want \"%s\"", got, want);
}

void step(const char *action)
{
	char done;
	dprintf(STDOUT_FILENO, "%s\n", action);
	EQUAL(TEMP_FAILURE_RETRY(read(STDIN_FILENO, &done, 1)), 1);
}

int poll_now(int fd)
{
	struct pollfd p = {fd, POLLIN, 0};
	CHECK(TEMP_FAILURE_RETRY(poll(&p, 1, 0)) >= 0);
	return p.revents;
}

void await_readable(int fd)
{
	struct pollfd p = {fd, POLLIN, 0};
	EQUAL(TEMP_FAILURE_RETRY(poll(&p, 1, -1)), 1);
}

pid_t spawn(void (*run)(void))
{
	pid_t child = fork();
	CHECK(child >= 0);
	if (child == 0) {
		prctl(PR_SET_PDEATHSIG, SIGKILL);
		run();
		_exit(0);
	}
	siginfo_t info;
	EQUAL(waitid(P_PID, (id_t)child, &info, WEXITED | WSTOPPED | WNOWAIT), 0);
	CHECK(info.si_code == CLD_STOPPED || info.si_status == 0);
	return child;
}

void await_parent(void) { raise(SIGSTOP); }

void resume(pid_t child)
{
	int status;
	kill(child, SIGCONT);
	EQUAL(waitpid(child, &status, 0), child);
	EQUAL(status, 0);
}

void kill_child(pid_t child)
{
	int status;
	kill(child, SIGKILL);
	EQUAL(waitpid(child, &status, 0), child);
	EQUAL(status, SIGKILL);
}

int main(int argc, char **argv)
{
	CHECK(argc == 3 || argc == 4);
	host = (unsigned)atoi(argv[2]);
	step(""); /* the driver has written the pids */
	await_hosts(1);
	size_t done = 0;
	for (size_t i = 0; i < row_cnt; i++) {
		if (strcmp(rows[i].suite, argv[1]) != 0 || (argc == 4 && strcmp(rows[i].name, argv[3]) != 0))
			continue;
		fprintf(stderr, "row %s\n", rows[i].name);
		rows[i].run();
		done++;
	}
	CHECK(done > 0);
	step("end");
	return 0;
}
