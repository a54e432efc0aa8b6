package enroll

import (
	"context"
	"errors"
	"slices"

	"ecs/proto/api"
)

// startAuditLog turns on the audit log of a new cluster, unless the operator has decided about it. It is a setting of the
// cluster, because a value in the package's file would also change the clusters that upgrade.
func (f Founder) startAuditLog(ctx context.Context, control Daemon) error {
	const setting = "audit_log"
	client, err := control.Admin.API()
	if err != nil {
		return err
	}
	defer client.Close()
	now, err := client.Settings(ctx)
	decided := func(s api.ClusterSetting) bool { return s.Name == setting && s.Source != api.SourceDefault }
	if err != nil || slices.ContainsFunc(now.Settings, decided) {
		return err
	}
	_, err = client.ChangeSettings(ctx, map[string]*string{setting: &f.AuditLog})
	if refusal, ok := errors.AsType[*api.Problem](err); ok && refusal.Code == api.CodeBadRequest {
		f.Say("warning: the cluster has no audit log, because the control node cannot write " + f.AuditLog +
			": run `ecsctl cluster set audit_log=FILE`")
		return nil
	}
	return err
}
