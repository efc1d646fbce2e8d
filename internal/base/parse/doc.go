// Package parse reads values as people type them. Settings and flags share its parsers, one for each kind of value.
//
// A parser ignores surrounding whitespace and accepts the usual spellings that have one meaning. Its error gives the
// value, the cause and the fix; the caller adds the name of the setting or flag. Errors never quote a secret.
//
// word.go reads switches, choices and lists. number.go, size.go and duration.go read quantities. address.go reads network
// addresses, file.go paths and text files, and access.go the values of users and keys. flag.go binds parsers to flags.
// The parsers are safe for concurrent use. The package imports nothing else from objstore.
package parse
