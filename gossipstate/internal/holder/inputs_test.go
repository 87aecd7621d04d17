package holder

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestEachExportedMethodIsAnInputOrAQuery(t *testing.T) {
	all := reflect.TypeFor[*Holder]()
	for method := range all.Methods() {
		name := method.Name
		_, isInput := reflect.TypeFor[Inputs]().MethodByName(name)
		_, isQuery := reflect.TypeFor[*View]().MethodByName(name)
		assert.NotEqual(t, isInput, isQuery, "list %s in Inputs, or declare it on View", name)
	}
}
