using Flotilla.Machines.Disk;
using Flotilla.Raft;

namespace Flotilla.Storage.Snapshots;

/// <summary>
/// Checks at a start whether a group's log and its newest snapshot fit together, and creates the messages if they do not.
/// </summary>
internal static class SnapshotFit
{
    public static SnapshotCorruptException Corrupt(IDisk disk, string name, long offset, string what) =>
        new($"The snapshot is damaged: {disk.PathOf(name)}, offset {offset}: {what}. A crash can't cause this. {Rebuilding.Advice}");

    /// <summary>Throws unless the newest snapshot reaches the start of the log. Raft resets a log that ends before it.</summary>
    public static void Check(IDisk disk, GroupId group, SnapshotInfo latest, LogBase begin)
    {
        if (latest.Index < begin.Index)
        {
            throw Missing(disk, group, latest, begin);
        }

        // If the log begins right after the snapshot, both must name the same term for that entry. Term 0 means that the log has none.
        if (latest.Index == begin.Index && begin.Term != Term.Zero && begin.Term != latest.Term)
        {
            throw Corrupt(
                disk,
                latest.FileName,
                0,
                $"it says that the term of entry {latest.Index} is {latest.Term}, but group {group}'s log begins after it with {begin}");
        }
    }

    private static SnapshotMissingException Missing(IDisk disk, GroupId group, SnapshotInfo latest, LogBase begin)
    {
        // The id is unknown, so the message has only the first part of the name.
        var expected = $"{group.Value:x16}-{begin.Index.Value:D20}-*";
        var found = $"the newest of this group, {disk.PathOf(latest.FileName)}, includes entries up to {latest.Index} only";
        return new SnapshotMissingException(
            $"A snapshot is missing: the log of group {group} begins after entry {begin.Index}, "
            + $"so {disk.PathOf(expected)} or a later one must be there, but {found}. "
            + $"Put the file back if it was moved. Otherwise: {Rebuilding.Advice}");
    }
}
