/* The warning that a CPU quota is too low for spinning. Package spin has the same for programs in Go. */
#include <limits.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>

#include "internal.h"

/* read_numbers reads up to two numbers from a file of a cgroup, and reports whether there is one. */
static bool read_numbers(const char *dir, const char *name, long long *first, long long *second)
{
	char path[PATH_MAX];
	FILE *f = snprintf(path, sizeof path, "%s/%s", dir, name) < PATH_MAX ? fopen(path, "re") : NULL;
	if (f == NULL)
		return false;
	int n = fscanf(f, "%lld %lld", first, second);
	fclose(f);
	return n > 0;
}

/* warn_of_group warns, and returns true, if a cgroup or one above it allows fewer cores than are needed. */
static bool warn_of_group(const char *controllers, const char *group, int needed)
{
	static const char mount[] = "/sys/fs/cgroup";
	char dir[PATH_MAX];
	snprintf(dir, sizeof dir, "%s%s%s%s", mount, controllers[0] != 0 ? "/" : "", controllers, group);
	for (; strlen(dir) >= strlen(mount); *strrchr(dir, '/') = 0) {
		long long quota = 0, period = 0;
		if (!read_numbers(dir, "cpu.max", &quota, &period) && read_numbers(dir, "cpu.cfs_quota_us", &quota, &period))
			read_numbers(dir, "cpu.cfs_period_us", &period, &period);
		if (quota > 0 && quota < needed * period) {
			fprintf(stderr, "libevs: spinning can use up the CPU quota of %s (%.3g cores), and then the process stands "
				"still for the rest of each period: raise the quota to %d, remove it, or do not spin\n",
				dir, (double)quota / period, needed);
			return true;
		}
	}
	return false;
}

void warn_of_quota(void)
{
	cpu_set_t cpus; /* one core spins, and one runs the rest of the process */
	int needed = sched_getaffinity(0, sizeof cpus, &cpus) == 0 && CPU_COUNT(&cpus) == 1 ? 1 : 2;
	FILE *f = fopen("/proc/self/cgroup", "re");
	if (f == NULL)
		return;
	for (char line[1024], *rest; (rest = fgets(line, sizeof line, f)) != NULL;) {
		strsep(&rest, ":"); /* id:controllers:group, without controllers in version 2 */
		const char *controllers = strsep(&rest, ":"), *group = strsep(&rest, "\n");
		if (group != NULL && warn_of_group(controllers, group, needed))
			break;
	}
	fclose(f);
}
