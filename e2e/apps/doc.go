// Package apps tests real S3 applications against one `objstore dev` cluster. Each application gets the endpoint and the
// credential, and otherwise runs with its default settings. The AWS SDK for Go verifies the stored bytes through another node.
//
// scripts/test-tools and scripts/test-apps-tools install the applications. A missing application skips its test, or fails it
// when CI=true. E2E_BINARY names an existing objstore binary to test.
package apps
