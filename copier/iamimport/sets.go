package iamimport

import (
	"maps"
	"slices"
)

func sortedKeys[T any](m map[string]T) []string { return slices.Sorted(maps.Keys(m)) }

// sortedSet returns a sorted copy without repetitions. MinIO lists sets in a new order each time.
func sortedSet(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }

func filter[T any](list []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), func(v T) bool { return !keep(v) })
}

func without(list, others []string) []string {
	return filter(list, func(s string) bool { return !slices.Contains(others, s) })
}
