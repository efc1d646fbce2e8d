// Package proxy tests the files in deploy/haproxy and deploy/nginx with the real programs, in front
// of real nodes. scripts/test-apps-tools provides both programs.
package proxy
