package object_test

import (
	"testing"

	"objstore/blob/blobtest"
)

func TestMain(m *testing.M) { blobtest.Main(m) }
