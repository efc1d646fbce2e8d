// Package limits tests that no caller can exhaust a node. Its cases come from the route tables, so
// a new route fails the tests until it has one.
package limits
