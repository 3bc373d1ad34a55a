using System.Globalization;
using Flotilla.Machines.RocksDb;
using Flotilla.Testing.Records;

// FOLDER KEYS COUNT: writes so many checkpoints to RocksDB, for a test that kills it. Prints the number of each once it is durable.
// With "split" for KEYS, it writes commits of several files instead.
using var disk = TryOpen(args[0]);
if (disk is null)
{
    return;
}

var checkpoints = args[1] == "split" ? null : new NumberedCheckpoints(disk, int.Parse(args[1], CultureInfo.InvariantCulture));
for (var left = int.Parse(args[2], CultureInfo.InvariantCulture); left > 0; left--)
{
    try
    {
        checkpoints?.WriteNext();
        Console.WriteLine(checkpoints?.Last ?? SplitCommits.WriteNext(disk));
    }
    catch (IOException e)
    {
        Console.WriteLine(e.Message);
    }
}

static RocksDisk? TryOpen(string folder)
{
    try
    {
        return new RocksDisk(folder, cacheBytes: 1 << 20);
    }
    catch (IOException e)
    {
        Console.WriteLine(e.Message);
        return null;
    }
}
