package state

import (
	"fmt"
	"iter"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// imagesToWire sets the kind of m if c is a command about images, builds or logins.
func imagesToWire(c Command, m *ecsv1.Command) {
	switch c := c.(type) {
	case BeginBlob:
		m.Kind = &ecsv1.Command_BeginBlob{BeginBlob: &ecsv1.Blob{Id: c.ID, Owner: c.Owner}}
	case FinishBlob:
		m.Kind = &ecsv1.Command_FinishBlob{FinishBlob: fromBlob(&c.Blob)}
	case ForgetBlobs:
		m.Kind = &ecsv1.Command_ForgetBlobs{ForgetBlobs: &ecsv1.ForgetBlobs{Ids: c.IDs, OnlyUploads: c.OnlyUploads}}
	case LoseBlob:
		m.Kind = &ecsv1.Command_LoseBlob{LoseBlob: c.ID}
	case FindBlob:
		m.Kind = &ecsv1.Command_FindBlob{FindBlob: c.ID}
	case NameImage:
		m.Kind = &ecsv1.Command_NameImage{NameImage: fromImageName(&c.ImageName)}
	case RemoveImage:
		m.Kind = &ecsv1.Command_RemoveImage{RemoveImage: &ecsv1.ImageName{Owner: c.Owner, Name: c.Name}}
	case SetLogin:
		m.Kind = &ecsv1.Command_SetLogin{SetLogin: fromLogin(&c.Login)}
	default:
		buildsToWire(c, m)
	}
}

// imagesFromWire is the inverse of imagesToWire. It returns nil for other commands.
func imagesFromWire(m *ecsv1.Command) Command {
	switch k := m.GetKind().(type) {
	case *ecsv1.Command_BeginBlob:
		return BeginBlob{ID: k.BeginBlob.GetId(), Owner: k.BeginBlob.GetOwner()}
	case *ecsv1.Command_FinishBlob:
		return FinishBlob{*toBlob(k.FinishBlob)}
	case *ecsv1.Command_ForgetBlobs:
		return ForgetBlobs{IDs: k.ForgetBlobs.GetIds(), OnlyUploads: k.ForgetBlobs.GetOnlyUploads()}
	case *ecsv1.Command_LoseBlob:
		return LoseBlob{ID: k.LoseBlob}
	case *ecsv1.Command_FindBlob:
		return FindBlob{ID: k.FindBlob}
	case *ecsv1.Command_NameImage:
		return NameImage{*toImageName(k.NameImage)}
	case *ecsv1.Command_RemoveImage:
		return RemoveImage{Owner: k.RemoveImage.GetOwner(), Name: k.RemoveImage.GetName()}
	case *ecsv1.Command_SetLogin:
		return SetLogin{*toLogin(k.SetLogin)}
	}
	return buildsFromWire(m)
}

func fromBlob(b *Blob) *ecsv1.Blob {
	return &ecsv1.Blob{Id: b.ID, Owner: b.Owner, Digest: b.Digest, Bytes: b.Bytes, ChangedAt: wire.FromTime(b.ChangedAt), Lost: b.Lost,
		Unpacked: b.Unpacked, DiffId: b.DiffID, StoredDigest: b.StoredDigest, TarBytes: b.TarBytes, Changes: b.Changes,
		Layers: b.Layers, Platform: b.Platform, Added: b.added, Holes: b.Holes, NeedsHoles: b.NeedsHoles,
		Unasked: b.Unasked, AskedLayers: int32(b.AskedLayers)}
}

func toBlob(m *ecsv1.Blob) *Blob {
	return &Blob{ID: m.GetId(), Owner: m.GetOwner(), Digest: m.GetDigest(), Bytes: m.GetBytes(), ChangedAt: wire.ToTime(m.GetChangedAt()), Lost: m.GetLost(),
		Unpacked: m.GetUnpacked(), DiffID: m.GetDiffId(), StoredDigest: m.GetStoredDigest(), TarBytes: m.GetTarBytes(), Changes: m.GetChanges(),
		Layers: m.GetLayers(), Platform: m.GetPlatform(), added: m.GetAdded(),
		Holes: m.GetHoles(), NeedsHoles: m.GetNeedsHoles(), Unasked: m.GetUnasked(), AskedLayers: int(m.GetAskedLayers())}
}

func fromImageName(n *ImageName) *ecsv1.ImageName {
	return &ecsv1.ImageName{Owner: n.Owner, Name: n.Name, Digest: n.Digest, CreatedAt: wire.FromTime(n.CreatedAt), CreatedBy: n.CreatedBy, Task: string(n.Task),
		Template: fromTemplate(n.Template)}
}

func toImageName(m *ecsv1.ImageName) *ImageName {
	return &ImageName{Owner: m.GetOwner(), Name: m.GetName(), Digest: m.GetDigest(), CreatedAt: wire.ToTime(m.GetCreatedAt()), CreatedBy: m.GetCreatedBy(), Task: task.ID(m.GetTask()),
		Template: toTemplate(m.GetTemplate())}
}

func fromLogin(l *Login) *ecsv1.RegistryLogin {
	return &ecsv1.RegistryLogin{Owner: l.Owner, Registry: l.Registry, Sealed: l.Sealed, CreatedAt: wire.FromTime(l.CreatedAt), CreatedBy: l.CreatedBy}
}

func toLogin(m *ecsv1.RegistryLogin) *Login {
	return &Login{Owner: m.GetOwner(), Registry: m.GetRegistry(), Sealed: m.GetSealed(), CreatedAt: wire.ToTime(m.GetCreatedAt()), CreatedBy: m.GetCreatedBy()}
}

func (x Images) countRecords() uint64 {
	return uint64(x.byID.Len() + x.names.Len() + x.logins.Len() + x.builds.Len())
}

// records returns the layers, the configurations, the names, the builds and the logins. Each follows what it refers to.
func (x Images) records() iter.Seq[*ecsv1.SnapshotRecord] {
	return func(yield func(*ecsv1.SnapshotRecord) bool) {
		for _, images := range []bool{false, true} {
			for b := range x.byID.Scan {
				if b.isImage() == images && !yield(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_Blob{Blob: fromBlob(b)}}) {
					return
				}
			}
		}
		for n := range x.names.Scan {
			if !yield(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_ImageName{ImageName: fromImageName(n)}}) {
				return
			}
		}
		for b := range x.builds.Scan {
			if !yield(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_Build{Build: fromBuild(b)}}) {
				return
			}
		}
		x.logins.Scan(func(l *Login) bool {
			return yield(&ecsv1.SnapshotRecord{Kind: &ecsv1.SnapshotRecord_Login{Login: fromLogin(l)}})
		})
	}
}

func (c *change) readImageRecord(m *ecsv1.SnapshotRecord) error {
	all := c.images.current()
	switch k := m.GetKind().(type) {
	case *ecsv1.SnapshotRecord_Blob:
		b := toBlob(k.Blob)
		if all.BlobByID(b.ID) != nil || all.Blob(b.Owner, b.Digest) != nil || !all.hasLayersOf(b) {
			return fmt.Errorf("the blob with the digest %q appears twice, or one of its layers is missing", b.Digest)
		}
		c.addBlob(b)
	case *ecsv1.SnapshotRecord_ImageName:
		n := toImageName(k.ImageName)
		if all.Name(n.Owner, n.Name) != nil || !all.Blob(n.Owner, n.Digest).isImage() {
			return fmt.Errorf("the name %q appears twice, or its image is missing", n.Name)
		}
		c.images.names.Insert(n)
		c.countName(n, 1)
	case *ecsv1.SnapshotRecord_Build:
		c.images.putBuild(toBuild(k.Build))
	case *ecsv1.SnapshotRecord_Login:
		c.images.logins.Insert(toLogin(k.Login))
	default:
		return fmt.Errorf("unexpected record %T", k)
	}
	return nil
}
