// Package machines tests Stampede on whole virtual machines, with Debian's kernels 6.1 and 6.12, their drivers and
// their default settings. It has only tests. They take about 25 minutes for each kernel, and run only with a flag:
//
//	go test ./internal/suites/machines -v -timeout 2h -kernels 6.1,6.12
//
// They need root on Debian 12 for amd64, and its packages qemu-system-x86, mmdebstrap, kmod and e2fsprogs. The first
// run makes a disk in the user's cache. Add -run /6.1/bond, for example, for some of the tests on one kernel.
package machines
