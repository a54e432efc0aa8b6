package gce

import (
	"net/http"
	"testing"

	"google.golang.org/api/compute/v1"
)

func items(pairs ...string) *compute.Metadata {
	m := new(compute.Metadata)
	for i := 0; i < len(pairs); i += 2 {
		m.Items = append(m.Items, &compute.MetadataItems{Key: pairs[i], Value: &pairs[i+1]})
	}
	return m
}

// TestTemplate creates instances of a template. What the request has replaces the
// template's.
func TestTemplate(t *testing.T) {
	s, url := serve(t, Config{})
	c := computeClient(t, url)
	addNetwork(t, c)
	model := newInstance("")
	properties := &compute.InstanceProperties{MachineType: "e2-standard-2", Disks: model.Disks, NetworkInterfaces: model.NetworkInterfaces,
		Labels: map[string]string{"ecs-role": "agent"}, Metadata: items("a", "1", "b", "2")}
	op, err := c.InstanceTemplates.Insert(project, &compute.InstanceTemplate{Name: "agent", Properties: properties}).Do()
	done(t, c, op, err)
	_, err = c.InstanceTemplates.Insert(project, &compute.InstanceTemplate{Name: "other", Properties: &compute.InstanceProperties{
		MachineType: "e2-standard-2", Disks: model.Disks, NetworkInterfaces: model.NetworkInterfaces, Metadata: items("a", "1", "a", "2")}}).Do()
	wantError(t, err, http.StatusBadRequest, "invalid")

	op, err = c.Instances.Insert(project, zone, &compute.Instance{Name: "one", Metadata: items("c", "3")}).SourceInstanceTemplate("global/instanceTemplates/agent").Do()
	done(t, c, op, err)
	got, err := c.Instances.Get(project, zone, "one").Do()
	if err != nil {
		t.Fatal(err)
	}
	if name(got.MachineType) != "e2-standard-2" || got.Labels["ecs-role"] != "agent" || len(got.Metadata.Items) != 1 || got.Metadata.Items[0].Key != "c" {
		t.Errorf("got %+v", got)
	}

	_, err = c.Instances.SetMetadata(project, zone, "one", items("d", "4")).Do()
	wantError(t, err, http.StatusPreconditionFailed, "conditionNotMet")
	next := items("d", "4")
	next.Fingerprint = got.Metadata.Fingerprint
	op, err = c.Instances.SetMetadata(project, zone, "one", next).Do()
	done(t, c, op, err)
	_, err = c.Instances.SetLabels(project, zone, "one", &compute.InstancesSetLabelsRequest{Labels: map[string]string{"Big": "1"}, LabelFingerprint: got.LabelFingerprint}).Do()
	wantError(t, err, http.StatusBadRequest, "invalid")

	op, err = c.Instances.Stop(project, zone, "one").Do()
	done(t, c, op, err)
	op, err = c.Instances.Start(project, zone, "one").Do()
	done(t, c, op, err)
	if all := s.Instances(); len(all) != 1 || all[0].Status != "RUNNING" || *all[0].Metadata.Items[0].Value != "4" {
		t.Errorf("got %+v", all)
	}
}

func TestPages(t *testing.T) {
	_, url := serve(t, Config{})
	c := computeClient(t, url)
	for _, name := range []string{"a", "b", "c", "d", "e"} {
		op, err := c.Networks.Insert(project, network(name)).Do()
		done(t, c, op, err)
	}
	pages, names := 0, ""
	err := c.Networks.List(project).MaxResults(2).Filter("name != c").Pages(t.Context(), func(page *compute.NetworkList) error {
		pages++
		for _, n := range page.Items {
			names += n.Name
		}
		return nil
	})
	if err != nil || pages != 2 || names != "abde" {
		t.Errorf("got %q on %d pages, %v", names, pages, err)
	}
}
