package fleet

// This file holds the fleet's use of services.

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"

	"github.com/p2pnode/p2pnode/node/api"
)

// startBackend starts the server that all checks ask. Only its path /healthy passes.
func (f *fleet) startBackend() {
	mux := http.NewServeMux()
	mux.HandleFunc("/healthy", func(http.ResponseWriter, *http.Request) {})
	server := httptest.NewServer(mux)
	f.t.Cleanup(server.Close)
	f.backend = server.URL
}

// configuredService returns the table [[service]] of m. No loss of a disk excuses its absence.
func (f *fleet) configuredService(m *machine) map[string]any {
	f.locked(func() {
		if !slices.ContainsFunc(f.history.Instances, func(i *Instance) bool { return i.ID == m.name }) {
			added := &InstanceChange{Request{Step: f.step, Node: m.name, Ack: Replicated}, "healthy"}
			f.history.Instances = append(f.history.Instances, &Instance{m.name, []*InstanceChange{added}})
		}
	})
	return map[string]any{"name": "agent", "id": m.name, "port": 9100, "check_http": f.backend + "/healthy"}
}

// useServices registers an instance on m, and may then deregister one of its instances or put one into maintenance.
func (f *fleet) useServices(m *machine) {
	added, status := new(Instance), anyOf([]string{"healthy", "healthy", "failing"})
	var own []*Instance
	f.locked(func() { _, added.ID = f.newRequest(m, "web-") })
	f.changeInstance(m, added, status, func(ctx context.Context) error {
		_, err := m.client.RegisterService(ctx, added.ID, api.ServiceRegistration{Name: "web", Port: 8080, CheckHTTP: f.backend + "/" + status})
		return err
	})
	f.locked(func() {
		f.history.Instances = append(f.history.Instances, added)
		own = slices.DeleteFunc(slices.Clone(f.history.Instances), func(i *Instance) bool {
			return i.Changes[0].Node != m.name || i.ID == m.name || i.Changes[len(i.Changes)-1].Status == ""
		})
	})
	switch i := anyOf(own); anyOf([]string{"deregister", "maintenance", "nothing"}) {
	case "deregister":
		f.changeInstance(m, i, "", func(ctx context.Context) error {
			_, err := m.client.DeregisterService(ctx, i.ID)
			return err
		})
	case "maintenance":
		f.changeInstance(m, i, "maintenance", func(ctx context.Context) error {
			_, err := m.client.SetMaintenance(ctx, i.ID, api.ServiceMaintenance{Enabled: true})
			return err
		})
	}
}

func (f *fleet) changeInstance(m *machine, i *Instance, status string, send func(context.Context) error) {
	ctx, cancel := f.requestContext()
	defer cancel()
	change := &InstanceChange{Status: status}
	f.locked(func() {
		change.Request, _ = f.newRequest(m, "")
		i.Changes = append(i.Changes, change)
	})
	err := send(ctx)
	f.locked(func() { change.Ack = ackOf(nil, err) })
}

func (f *fleet) checkCatalog(ctx context.Context, m *machine) error {
	list, err := m.client.Services(ctx, api.ServiceFilter{})
	if err != nil {
		return err
	}
	read := CatalogRead{Step: f.step, Node: m.name, Statuses: map[string]string{}}
	for _, i := range list.Items {
		read.Statuses[i.ID] = i.Status
	}
	return f.history.CheckCatalog(read)
}
