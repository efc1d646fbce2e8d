// Package install tests make dist and make install with the real dpkg, rpm and systemd.
//
// Each test boots a container (testdata/container.sh) with its own users, network and copy-on-write /usr, so nothing is
// installed on the host. That needs root. Without it, or without a program from scripts/test-tools, a test skips, or fails
// when CI=true.
package install
