//go:build !purego

package md5sha256

import "github.com/klauspost/cpuid/v2"

// Supported reports whether this processor can run the combined hash.
func Supported() bool { return cpuid.CPU.Supports(cpuid.SHA, cpuid.SSSE3) }

// blocks adds the whole 64-byte blocks of p to s.
//
//go:noescape
func blocks(s *state, p []byte)
