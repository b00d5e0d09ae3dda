//go:build tidy

package archtest

// The tests in .ci import this package. The command go mod tidy skips that directory, and would remove what they need.
import _ "golang.org/x/tools/go/packages"
