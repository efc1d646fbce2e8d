//go:build !amd64 || purego

package md5batch

func kernels() []kernel { return nil }
