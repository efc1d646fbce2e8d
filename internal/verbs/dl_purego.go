//go:build linux && (amd64 || arm64) && !nordma

package verbs

import (
	"runtime"

	"github.com/ebitengine/purego"
)

// built says whether this binary can load the verbs library at all.
const built = true

// openLibrary loads a shared library for the rest of the process's life; providers keep state, so it is never unloaded.
func openLibrary(soname string) (uintptr, error) {
	runtime.LockOSThread() // dlerror reports the calling thread's last error
	defer runtime.UnlockOSThread()
	return purego.Dlopen(soname, purego.RTLD_NOW|purego.RTLD_GLOBAL)
}

// symbol returns the address of a function, 0 where the library has none of that name.
func symbol(handle uintptr, name string) uintptr {
	runtime.LockOSThread() // as in openLibrary
	defer runtime.UnlockOSThread()
	addr, err := purego.Dlsym(handle, name)
	if err != nil {
		return 0
	}
	return addr
}

// call calls a C function with integer and pointer arguments. Pointers lead to arena memory or to the library's own,
// never to the Go heap. The arguments escape: where calls are frequent, the caller passes a slice of its own.
func call(fn uintptr, args ...uintptr) uintptr {
	r, _, _ := purego.SyscallN(fn, args...)
	return r
}
