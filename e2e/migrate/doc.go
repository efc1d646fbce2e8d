// Package migrate tests objstore migrate against a real MinIO server, which
// scripts/test-apps-tools installs, and against a second objstore cluster.
package migrate
