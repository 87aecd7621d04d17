package api

// This file validates the JSON bodies of requests while they are read. It replaces the validation of huma, which first
// builds the whole document in memory and then collects every fault.

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"
	"github.com/danielgtaylor/huma/v2/validation"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
)

// maxElements limits the elements of all arrays and maps of one body together. A transaction has the most.
const maxElements = replica.MaxTxnKeys

var (
	errTooManyElements = fmt.Errorf("the body has more than %d keys or elements", maxElements)
	errInvalidBody     = errors.New("the body has faults") // ends a check early
)

// checkBodies makes the operations that are registered later admit their JSON bodies, and validate them with a bodyCheck.
func (s *Server) checkBodies(api huma.API) {
	doc := api.OpenAPI()
	doc.OnAddOperation = append(doc.OnAddOperation, func(_ *huma.OpenAPI, op *huma.Operation) {
		if op.RequestBody == nil || op.RequestBody.Content["application/json"] == nil {
			return
		}
		op.SkipValidateBody = true
		op.Middlewares = append(op.Middlewares, func(hc huma.Context, next func(huma.Context)) {
			r, w := humago.Unwrap(hc)
			limit := min(op.MaxBodyBytes, s.bodies.limit)
			if r.ContentLength > limit {
				answerEarly(w, r, func(w http.ResponseWriter) { writeProblem(w, r, bodyTooLarge(op, limit)) })
				return
			}
			body := &admittedBody{memory: s.bodies, response: w, request: r, most: limit}
			if r.ContentLength > 0 {
				body.most = r.ContentLength
			}
			defer body.release()
			switch refusal := checkBody(api, op, r, body, limit); {
			case body.err != nil:
				answerEarly(w, r, func(w http.ResponseWriter) { writeProblem(w, r, s.fail(body.err, "")) })
			case refusal != nil:
				writeProblem(w, r, refusal)
			default:
				next(hc)
			}
		})
	})
}

// bodyTooLarge returns the error for a body of more than limit bytes.
func bodyTooLarge(op *huma.Operation, limit int64) *Error {
	if limit == op.MaxBodyBytes {
		return fromHuma(&huma.ErrorModel{Status: http.StatusRequestEntityTooLarge}, op)
	}
	return problem(node.CodeValueTooLarge, fmt.Sprintf("the body is larger than the %d MiB that this node's memory allows", limit>>20),
		"nothing was written; split it into several requests, or raise state.max_memory")
}

// checkBody reads up to limit bytes of the body of r from in. If it is valid or empty, r.Body can afterwards be read again.
func checkBody(api huma.API, op *huma.Operation, r *http.Request, in io.Reader, limit int64) *Error {
	var body chunks
	limited := &io.LimitedReader{R: in, N: limit + 1}
	c := bodyCheck{
		in:      newTokenReader(io.TeeReader(limited, &body)),
		schemas: api.OpenAPI().Components.Schemas,
		path:    huma.NewPathBuffer([]byte("body"), len("body")),
	}
	err := c.document(op.RequestBody.Content["application/json"].Schema)
	_, _ = io.Copy(io.Discard, limited) // many clients read the response only after they have sent everything
	mediaErr := api.Unmarshal(cmp.Or(r.Header.Get("Content-Type"), "application/json"), []byte("0"), new(int))

	refuse := func(status int, faults ...error) *Error {
		return fromHuma(huma.NewError(status, "", faults...).(*huma.ErrorModel), op)
	}
	switch {
	case stallOf(r) != nil:
		return stalled()
	case limited.N == 0:
		return bodyTooLarge(op, limit)
	case len(body) == 0: // huma knows whether the operation needs a body
	case mediaErr != nil:
		return refuse(http.StatusUnsupportedMediaType, &huma.ErrorDetail{Location: "body", Message: mediaErr.Error()})
	case len(c.result.Errors) > 0:
		return refuse(http.StatusUnprocessableEntity, c.result.Errors...)
	case errors.Is(err, errTooManyElements):
		return problem(node.CodeValueTooLarge, err.Error(), "nothing was written; split it into several requests")
	case err != nil:
		return refuse(http.StatusBadRequest, &huma.ErrorDetail{Location: "body", Message: broken(err).Error()})
	}
	r.Body = io.NopCloser((*net.Buffers)(&body)) // it lets go of each chunk that has been read
	return nil
}

// chunks collects what is written to it. A bytes.Buffer would take up to four times that size while it grows.
type chunks [][]byte

func (c *chunks) Write(p []byte) (int, error) {
	*c = append(*c, bytes.Clone(p))
	return len(p), nil
}

// bodyCheck validates one JSON document token by token.
type bodyCheck struct {
	in       *jsontext.Decoder
	schemas  huma.Registry
	path     *huma.PathBuffer
	result   huma.ValidateResult
	elements int
}

func (c *bodyCheck) document(schema *huma.Schema) error {
	if err := c.value(schema, false); err != nil {
		return err
	}
	if _, err := c.in.ReadToken(); !errors.Is(err, io.EOF) {
		return errors.New("more text follows the first value")
	}
	return nil
}

// value checks the next value. An optional one may be null.
func (c *bodyCheck) value(schema *huma.Schema, optional bool) error {
	if len(c.result.Errors) >= maxFaults {
		return errInvalidBody
	}
	for schema.Ref != "" {
		schema = c.schemas.SchemaFromRef(schema.Ref)
	}
	switch kind := c.in.PeekKind(); {
	case kind == '[' && schema.Type == huma.TypeArray:
		return c.array(schema)
	case kind == '{' && schema.Type == huma.TypeObject:
		return c.object(schema)
	case kind == '[' || kind == '{':
		return c.stop("expected " + schema.Type)
	}
	var scalar any
	if err := json.UnmarshalDecode(c.in, &scalar); err != nil {
		return err
	}
	if scalar != nil || !optional {
		huma.Validate(c.schemas, schema, c.path, huma.ModeWriteToServer, scalar, &c.result)
	}
	return nil
}

// stop records a fault after which the rest is not worth reading.
func (c *bodyCheck) stop(message string) error {
	c.result.Add(c.path, nil, message)
	return errInvalidBody
}

// element checks the next element of an array or a map.
func (c *bodyCheck) element(schema *huma.Schema) error {
	if c.elements++; c.elements > maxElements {
		return errTooManyElements
	}
	return c.value(schema, false)
}

func (c *bodyCheck) array(schema *huma.Schema) error {
	if _, err := c.in.ReadToken(); err != nil {
		return err
	}
	n := 0
	for ; hasMore(c.in); n++ {
		if schema.MaxItems != nil && n == *schema.MaxItems {
			return c.stop(fmt.Sprintf(validation.MsgExpectedMaxItems, n))
		}
		c.path.PushIndex(n)
		if err := c.element(schema.Items); err != nil {
			return err
		}
		c.path.Pop()
	}
	if _, err := c.in.ReadToken(); err != nil {
		return err
	}
	if schema.MinItems != nil && n < *schema.MinItems {
		c.result.Add(c.path, nil, fmt.Sprintf(validation.MsgExpectedMinItems, *schema.MinItems))
	}
	return nil
}

func (c *bodyCheck) object(schema *huma.Schema) error {
	if _, err := c.in.ReadToken(); err != nil {
		return err
	}
	missing := slices.Clone(schema.Required)
	for n := 0; hasMore(c.in); n++ {
		if schema.MaxProperties != nil && n == *schema.MaxProperties {
			return c.stop(fmt.Sprintf(validation.MsgExpectedMaxProperties, n))
		}
		token, err := c.in.ReadToken()
		if err != nil {
			return err
		}
		name := propertyName(schema, token.String())
		missing = slices.DeleteFunc(missing, func(required string) bool { return required == name })
		c.path.Push(clip(name))
		if err := c.member(schema, name); err != nil {
			return err
		}
		c.path.Pop()
	}
	if _, err := c.in.ReadToken(); err != nil {
		return err
	}
	for _, name := range missing {
		c.result.Add(c.path, nil, fmt.Sprintf(validation.MsgExpectedRequiredProperty, name))
	}
	return nil
}

// member checks the value of one member of an object.
func (c *bodyCheck) member(object *huma.Schema, name string) error {
	if property := object.Properties[name]; property != nil {
		return c.value(property, !slices.Contains(object.Required, name))
	}
	if ofMap, ok := object.AdditionalProperties.(*huma.Schema); ok {
		return c.element(ofMap)
	}
	return c.stop(validation.MsgUnexpectedProperty)
}

// propertyName returns the property that package json would decode the member into, which ignores letter case.
func propertyName(schema *huma.Schema, member string) string {
	if schema.Properties[member] != nil {
		return member
	}
	for name := range schema.Properties {
		if strings.EqualFold(name, member) {
			return name
		}
	}
	return member
}
