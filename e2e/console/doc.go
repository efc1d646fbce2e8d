// Package console tests the web console in headless Chromium, against clusters that `objstore dev` runs. The AWS SDK for Go and
// the admin client check the results through another node.
//
// Tests share a cluster and use fixed names, so repeat them in new processes, not with -count.
//
// E2E_BINARY names an objstore binary to test instead of building one. Set SCREENSHOTS to a folder to save every page.
package console
