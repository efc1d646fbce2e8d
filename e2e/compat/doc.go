// Package compat has only tests. They run the current binary on data folders that the release wrote, and in one cluster
// with the release's binary. See docs/compatibility.md.
package compat
