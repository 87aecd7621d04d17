package logging

// This file formats the log for a person at a terminal.

import (
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap/zapcore"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/display"
)

// terminalCore writes each record as one line, such as
//
//	14:03:07  warning: cannot store the peer cache  error="disk full"
type terminalCore struct {
	out    io.Writer // must be safe for concurrent use
	fields []zapcore.Field
}

func (terminalCore) Enabled(zapcore.Level) bool { return true } // the loggers apply the levels
func (terminalCore) Sync() error                { return nil }

func (c terminalCore) With(fields []zapcore.Field) zapcore.Core {
	return terminalCore{c.out, slices.Concat(c.fields, fields)}
}

func (c terminalCore) Check(e zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	return checked.AddCore(e, c)
}

func (c terminalCore) Write(e zapcore.Entry, fields []zapcore.Field) error {
	line := e.Time.Local().Format(time.TimeOnly) + "  " + levelPrefix(e.Level)
	if e.LoggerName != OwnLogger && e.LoggerName != "" {
		line += e.LoggerName + ": "
	}
	line += e.Message
	for _, f := range slices.Concat(c.fields, fields) {
		values := zapcore.NewMapObjectEncoder()
		f.AddTo(values)
		for _, name := range slices.Sorted(maps.Keys(values.Fields)) {
			if text := fieldText(values.Fields[name]); text != "" {
				line += "  " + name + "=" + quoteIfNeeded(text)
			}
		}
	}
	_, err := io.WriteString(c.out, display.Plain(line)+"\n")
	return err
}

func levelPrefix(level zapcore.Level) string {
	switch level {
	case zapcore.DebugLevel:
		return "debug: "
	case zapcore.InfoLevel:
		return ""
	case zapcore.WarnLevel:
		return "warning: "
	}
	return "error: "
}

// fieldText formats the value of a field. It joins the items of a list or a map with commas.
func fieldText(value any) string {
	switch v := value.(type) {
	case time.Time:
		return v.Local().Format(time.RFC3339)
	case []byte:
		return string(v)
	case fmt.Stringer, error:
		return fmt.Sprint(v)
	}
	var items []string
	switch v := reflect.ValueOf(value); v.Kind() {
	case reflect.Slice:
		for _, item := range v.Seq2() {
			items = append(items, fieldText(item.Interface()))
		}
	case reflect.Map:
		for key, item := range v.Seq2() {
			items = append(items, fieldText(key.Interface())+": "+fieldText(item.Interface()))
		}
		slices.Sort(items)
	default:
		return fmt.Sprint(value)
	}
	return strings.Join(items, ",")
}

// quoteIfNeeded shows where a text ends. Write escapes the whole line.
func quoteIfNeeded(text string) string {
	if strings.Contains(text, " ") {
		return `"` + text + `"`
	}
	return text
}
