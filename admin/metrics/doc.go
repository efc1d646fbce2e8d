// Package metrics defines what a node exports to Prometheus. metrics.go has the hooks that count and
// time requests, and failures.go notices requests that keep failing. collect.go reads the components
// when somebody scrapes, with the help of one file for each subject, such as fabric.go.
//
// The package knows no component, and must not hold a global registry. The hooks are safe for
// concurrent use.
package metrics
