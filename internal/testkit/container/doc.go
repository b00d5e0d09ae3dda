// Package container boots machines with a systemd of their own, in namespaces of Linux. Only tests import it.
package container
