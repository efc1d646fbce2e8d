package lint

import "sync"

// loadTree reads the repository once for all tests, which must not change the files. These tests run again after any edit.
var loadTree = sync.OnceValues(func() ([]*File, error) { return Load("../..") })
