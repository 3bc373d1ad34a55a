using System.Globalization;
using Flotilla.Machines.RocksDb;
using Flotilla.Testing.Records;

// FOLDER KEYS COUNT: writes so many checkpoints to RocksDB, for a test that kills it. Prints the number of each once it is durable.
using var disk = new RocksDisk(args[0], cacheBytes: 1 << 20);
var checkpoints = new NumberedCheckpoints(disk, int.Parse(args[1], CultureInfo.InvariantCulture));
for (var left = int.Parse(args[2], CultureInfo.InvariantCulture); left > 0; left--)
{
    try
    {
        checkpoints.WriteNext();
        Console.WriteLine(checkpoints.Last);
    }
    catch (IOException e)
    {
        Console.WriteLine(e.Message);
    }
}
