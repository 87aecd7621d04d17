package client

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The other tests of this package are in node/api.

// 'go mod tidy' also follows the imports of tests, so those must not need another module either.
func TestPackageAndItsTestsNeedOnlyTheStandardLibrary(t *testing.T) {
	own := []string{".", "../internal/apiclient", "../internal/locate"}
	args := append([]string{"list", "-deps", "-test", "-f", "{{if not .Standard}}{{.Dir}}{{end}}"}, own...)
	out, err := exec.Command("go", args...).Output()
	if err != nil {
		t.Fatal(err)
	}
	for dir := range strings.Lines(string(out)) {
		switch dir = strings.TrimSpace(dir); filepath.Base(dir) {
		case "client", "apiclient", "locate":
		default:
			t.Errorf("users of this package would depend on %s", dir)
		}
	}
}
