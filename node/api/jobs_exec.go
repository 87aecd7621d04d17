package api

import (
	"cmp"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/nonce"
)

// KindExec is the kind of the jobs that run a program for each cell.
const KindExec = "exec"

// JobExec is the part of a Job that only the kind exec has.
type JobExec struct {
	Program  string `json:"program"`
	Verify   int    `json:"verify"`   // workers that must report the same results for a cell
	Ready    int    `json:"ready"`    // live workers that have the program and accept the job; 0 once the job has ended
	Disputed int    `json:"disputed"` // cells for which workers have reported different results
	Error    string `json:"error"`    // why a run failed, preferably that of a failed cell; "" if none has
	ErrorBy  string `json:"error_by"` // the worker that reported Error
}

// payloadOf returns the payload of the job that spec defines.
func payloadOf(spec *JobSpec) ([]byte, error) {
	if spec.Kind != KindExec {
		if spec.Program != "" || spec.Verify != 0 {
			return nil, problem(node.CodeBadJob, "program and verify apply only to the kind exec", "")
		}
		payload, err := nonce.ParsePayload(spec.Payload)
		if err != nil {
			return nil, problem(node.CodeBadHeader, err.Error(), "a block header is 76 or 80 bytes in hex")
		}
		return payload, nil
	}
	p := nonce.Program{Name: spec.Program, Verify: cmp.Or(spec.Verify, 1), Input: spec.Payload}
	if err := nonce.CheckProgramName(p.Name); err != nil {
		return nil, problem(node.CodeBadJob, err.Error(), "give the name of a [[work.program]] in the workers' config.toml; a job cannot carry a command")
	}
	if err := p.Validate(); err != nil {
		return nil, problem(node.CodeBadJob, err.Error(), "")
	}
	return p.Payload(), nil
}

// execOf returns nil for a job of another kind.
func execOf(p nonce.ProgramProgress) *JobExec {
	if p.Name == "" {
		return nil
	}
	return &JobExec{Program: p.Name, Verify: p.Verify, Ready: p.Ready, Disputed: p.Disputed, Error: p.Error, ErrorBy: ownerText(p.ErrorBy)}
}
