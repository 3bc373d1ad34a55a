using Flotilla.Machines.Disk;
using Flotilla.Raft;
using Flotilla.Storage.Blocks;

namespace Flotilla.Storage.Snapshots;

/// <summary>Finds the snapshots in a directory at a start, and deletes unfinished files.</summary>
internal static class SnapshotCatalog
{
    /// <summary>The extension of a snapshot that is being written.</summary>
    internal const string UnfinishedExtension = ".tmp";

    /// <summary>The extension of a snapshot that is being received.</summary>
    internal const string ReceivedExtension = ".part";

    /// <summary>
    /// Adds the snapshots to <paramref name="files"/> by group and index. Deletes those that are no longer needed, because their group
    /// was removed from this node, or because the group's checkpoint in RocksDB is at least as new.
    /// Throws as <see cref="SnapshotStore.Open"/> does.
    /// </summary>
    public static void Load(IDisk disk, SortedDictionary<ulong, List<SnapshotFile>> files, SnapshotOptions options)
    {
        var byGroup = new SortedDictionary<ulong, List<SnapshotInfo>>();
        foreach (var name in disk.List())
        {
            if (IsUnfinished(name))
            {
                disk.Delete(name);
            }
            else if (SnapshotInfo.TryParse(name, out var info))
            {
                if (options.Retired.Contains(info.Group) || info.Index <= options.CheckpointOf(info.Group))
                {
                    disk.Delete(name);
                    continue;
                }

                if (!byGroup.TryGetValue(info.Group.Value, out var found))
                {
                    found = [];
                    byGroup.Add(info.Group.Value, found);
                }

                found.Add(info);
            }
        }

        // If the process died between a rename and the sync of the directory, names may be in the page cache only. The files
        // themselves are durable, because they are synced before they are renamed.
        disk.SyncDirectory();
        foreach (var (group, found) in byGroup)
        {
            // Files are listed by name, so those of a group are ordered by index.
            var kept = new List<SnapshotFile>(found.Count);
            for (var i = 0; i < found.Count; i++)
            {
                // Only damage to the newest snapshot stops the node. An older one is not needed, so it is merely marked for deletion.
                var isNewest = i == found.Count - 1;
                var (bytes, damage) = Inspect(disk, found[i]);
                if (damage is not null && isNewest)
                {
                    throw damage;
                }

                kept.Add(new SnapshotFile(found[i] with { Bytes = bytes }) { IsRetired = damage is not null });
            }

            files.Add(group, kept);
        }
    }

    private static bool IsUnfinished(string name) =>
        IsSnapshotNameWith(UnfinishedExtension, name) || IsSnapshotNameWith(ReceivedExtension, name);

    private static bool IsSnapshotNameWith(string suffix, string name) =>
        name.EndsWith(suffix, StringComparison.Ordinal) && SnapshotInfo.TryParse(name[..^suffix.Length], out _);

    // Checks a file's header and footer. Returns the file's length, and the exception that describes its damage, if there is any.
    private static (long Bytes, IOException? Damage) Inspect(IDisk disk, SnapshotInfo infoFromName)
    {
        using var file = disk.Open(infoFromName.FileName);
        var bytes = file.Length;
        Span<byte> header = stackalloc byte[SnapshotFormat.HeaderBytes];
        header = header[..file.Read(0, header)];
        if (!SnapshotFormat.TryReadHeader(header, bytes, out var info, out _))
        {
            var hasOtherVersion = SnapshotFormat.TryReadVersion(header, out var version) && version != SnapshotFormat.Version;
            if (hasOtherVersion && SnapshotFormat.HasSoundHeader(header))
            {
                return (bytes, new SnapshotFormatException(
                    $"{disk.PathOf(infoFromName.FileName)} is of snapshot format {version}; "
                    + $"this program reads format {SnapshotFormat.Version}. "
                    + "Nothing was changed. Start the node with the version that wrote it."));
            }

            return (bytes, SnapshotFit.Corrupt(disk, infoFromName.FileName, 0, "its header is damaged"));
        }

        if (info != infoFromName with { Bytes = bytes })
        {
            var mismatch = $"it says that it is {info}, which is not what its name says";
            return (bytes, SnapshotFit.Corrupt(disk, infoFromName.FileName, 0, mismatch));
        }

        if (!BlockFormat.HasFooter(file, SnapshotFormat.HeaderBytes, out var at))
        {
            const string what = "it does not end in a valid footer: it was truncated or extended";
            return (bytes, SnapshotFit.Corrupt(disk, infoFromName.FileName, at, what));
        }

        return (bytes, null);
    }
}
