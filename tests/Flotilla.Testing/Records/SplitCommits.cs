using Flotilla.Machines.Disk;

namespace Flotilla.Testing.Records;

/// <summary>Commits of three files, each of which holds the commit's number. So a check finds a commit that is there in part.</summary>
public static class SplitCommits
{
    private static readonly byte[][] Keys = [[1], [2], [3]];

    /// <summary>The number of the last commit on the disk; 0 for none. Throws if its files disagree.</summary>
    public static ulong Last(IDiskView disk) =>
        Keys.Select(key => disk.Find(key) is { } value ? BitConverter.ToUInt64(value) : 0).Distinct().Single();

    /// <summary>Writes the next commit, and returns its number.</summary>
    public static ulong WriteNext(IRecordDisk disk)
    {
        var number = Last(disk) + 1;
        disk.Commit(batch => Array.ForEach(Keys, key =>
        {
            batch.BeginFile();
            batch.Put(key, BitConverter.GetBytes(number));
        }));
        return number;
    }
}
