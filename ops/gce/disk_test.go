package gce

import (
	"fmt"
	"testing"

	gcefake "ecs/test/fake/gce"
)

func TestTheSizeOfDisksIsReadAsPeopleWriteIt(t *testing.T) {
	for value, want := range map[string]int{`null`: 50, `20`: 20, `65536`: 65536, `"200"`: 200, `200.0`: 200, `"200GB"`: 200, `"200 GiB"`: 200, `"200g"`: 200} {
		if got := deployment(t, `, "disk_size_gb": `+value).DiskGB; got != want {
			t.Errorf("%s: got %d, want %d", value, got, want)
		}
	}
	for _, value := range []string{`0`, `19`, `-50`, `65537`, `50.5`, `"200MB"`, `"1TB"`, `"GB"`, `true`} {
		_, err := Parse([]byte(`{`+least+`, "disk_size_gb": `+value+`}`), "deployment.json")
		wantError(t, err, "line 1: disk_size_gb", "from 20 to 65536")
	}
}

func TestAnUpgradeChangesTheSizeOfDisks(t *testing.T) {
	c := newCloud(t, gcefake.Config{})
	expect := func(gb int64, attribute string) {
		t.Helper()
		for _, i := range c.Instances() {
			told := ""
			for _, item := range i.Metadata.Items {
				if item.Key == "ecs-disk-gb" {
					told = *item.Value
				}
			}
			if got := i.Disks[0].DiskSizeGb; got != gb || told != attribute {
				t.Errorf("%s: got %d GB and the attribute %q, want %d and %q", i.Name, got, told, gb, attribute)
			}
		}
	}
	upgrade := func(more string) error {
		d := deployment(t, more)
		return c.manager(d).Upgrade(t.Context(), packages(t, "1.0"), newFleet(c.manager(d)), false)
	}
	c.create(deployment(t, ""))
	c.create(deployment(t, `, "disk_size_gb": 200`)) // it only creates what is missing
	expect(50, "")
	c.SetQuota("SSD_TOTAL_GB", 649) // three new disks and the last old one need 650
	wantError(t, upgrade(`, "disk_size_gb": 200`), "SSD_TOTAL_GB", "another 500")
	c.SetQuota("SSD_TOTAL_GB", 650)
	for _, gb := range []int64{200, 30} {
		if err := upgrade(fmt.Sprint(`, "disk_size_gb": `, gb)); err != nil {
			t.Fatal(err)
		}
		expect(gb, fmt.Sprint(gb))
	}
}
