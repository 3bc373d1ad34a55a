using Flotilla.Machines.Disk;
using Flotilla.Storage.Blocks;

namespace Flotilla.Storage.Snapshots;

/// <summary>Finds the snapshot files that a data directory of an old format level has, and deletes those that nobody needs.</summary>
internal static class SnapshotCatalog
{
    /// <summary>The extension of a snapshot that was being written.</summary>
    private const string UnfinishedExtension = ".tmp";

    /// <summary>The extension of a snapshot that was being received.</summary>
    private const string ReceivedExtension = ".part";

    /// <summary>Returns the newest snapshot of each group, after a check of its header and footer. Deletes all other snapshots.</summary>
    /// <param name="disk">The folder.</param>
    /// <param name="isObsolete">Whether the snapshot's group was removed from this node, or has a checkpoint that is as new.</param>
    /// <exception cref="SnapshotCorruptException">The newest snapshot of a group is damaged.</exception>
    /// <exception cref="SnapshotFormatException">The newest snapshot of a group has another format version.</exception>
    public static IReadOnlyList<SnapshotInfo> KeepNewest(IDisk disk, Func<SnapshotInfo, bool> isObsolete)
    {
        var snapshots = new List<SnapshotInfo>();
        foreach (var name in disk.List())
        {
            if (IsUnfinished(name))
            {
                disk.Delete(name);
            }
            else if (SnapshotInfo.TryParse(name, out var info))
            {
                snapshots.Add(info);
            }
        }

        // If the process died between a rename and the sync of the directory, names may be in the page cache only. The files
        // themselves are durable, because they were synced before they were renamed.
        disk.SyncDirectory();
        var newest = snapshots
            .Where(snapshot => !isObsolete(snapshot))
            .GroupBy(static snapshot => snapshot.Group)
            .Select(static ofGroup => ofGroup.MaxBy(static snapshot => snapshot.Index)!)
            .ToList();
        var inspected = newest.ConvertAll(snapshot => Inspect(disk, snapshot));
        foreach (var snapshot in snapshots.Except(newest))
        {
            disk.Delete(snapshot.FileName);
        }

        return inspected;
    }

    private static bool IsUnfinished(string name) =>
        IsSnapshotNameWith(UnfinishedExtension, name) || IsSnapshotNameWith(ReceivedExtension, name);

    private static bool IsSnapshotNameWith(string suffix, string name) =>
        name.EndsWith(suffix, StringComparison.Ordinal) && SnapshotInfo.TryParse(name[..^suffix.Length], out _);

    // Checks a file's header and footer. Returns the snapshot with the file's length.
    private static SnapshotInfo Inspect(IDisk disk, SnapshotInfo infoFromName)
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
                throw new SnapshotFormatException(
                    $"{disk.PathOf(infoFromName.FileName)} is of snapshot format {version}; "
                    + $"this program reads format {SnapshotFormat.Version}. "
                    + "Nothing was changed. Start the node with the version that wrote it.");
            }

            throw SnapshotFit.Corrupt(disk, infoFromName.FileName, 0, "its header is damaged");
        }

        if (info != infoFromName with { Bytes = bytes })
        {
            var mismatch = $"it says that it is {info}, which is not what its name says";
            throw SnapshotFit.Corrupt(disk, infoFromName.FileName, 0, mismatch);
        }

        if (!BlockFormat.HasFooter(file, SnapshotFormat.HeaderBytes, out var at))
        {
            const string what = "it does not end in a valid footer: it was truncated or extended";
            throw SnapshotFit.Corrupt(disk, infoFromName.FileName, at, what);
        }

        return info;
    }
}
