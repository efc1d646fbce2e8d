//go:build !purego

package md5batch

import "github.com/klauspost/cpuid/v2"

// kernels returns the kernels that this processor can run, fastest first.
func kernels() []kernel {
	switch {
	case cpuid.CPU.Supports(cpuid.AVX2, cpuid.AVX512F, cpuid.AVX512VL):
		return []kernel{blocksAVX512, blocksAVX2}
	case cpuid.CPU.Supports(cpuid.AVX2):
		return []kernel{blocksAVX2}
	}
	return nil
}

//go:noescape
func blocksAVX2(s *state, p *[lanes][]byte, n int)

//go:noescape
func blocksAVX512(s *state, p *[lanes][]byte, n int)
