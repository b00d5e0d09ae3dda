package sock

import (
	"flag"
	"os"
	"regexp"
	"testing"

	"stampede/internal/testkit/doctest"
)

var update = flag.Bool("update", false, "write the code in docs/transport.md")

func TestManualShowsTheExample(t *testing.T) {
	source, err := os.ReadFile("example_records_test.go")
	must(t, err)
	for _, name := range []string{"sendRecords", "receiveRecords"} {
		function := regexp.MustCompile(`(?ms)^// ` + name + ` .*?^}\n`).Find(source)
		if function == nil {
			t.Fatalf("the example has no function %s", name)
		}
		command := "go test ./sock -run TestManualShowsTheExample -update # " + name
		doctest.Generated(t, "../docs/transport.md", command, "```go\n"+string(function)+"```\n", *update)
	}
}
