package fuzzer

import (
	"os"
	"reflect"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestCoverageCountsEachHandlerPackage(t *testing.T) {
	profile := testenv.TempFile(t, "profile", `mode: set
m/order/receive.go:10.2,12.3 3 1
m/order/receive.go:20.2,21.3 1 0
m/batch/unpacker.go:5.2,6.3 2 1
m/wire/ack.go:5.2,6.3 2 1
`)
	got := coverage{}
	testenv.Must(t, got.add(&Target{pkg: "m/fuzz"}, profile))
	want := coverage{"m/order": {4, 3, []string{"receive.go:20"}}, "m/batch": {2, 2, nil}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// Go ignores flags for a package that does not exist.
func TestHandlerPackagesExist(t *testing.T) {
	for _, dir := range handlers {
		_, err := os.Stat("../../" + dir)
		testenv.Must(t, err)
	}
}
