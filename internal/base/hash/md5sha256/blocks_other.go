//go:build !amd64 || purego

package md5sha256

// Supported reports whether this processor can run the combined hash.
func Supported() bool { return false }

func blocks(*state, []byte) { panic("md5sha256: used although Supported is false") }
