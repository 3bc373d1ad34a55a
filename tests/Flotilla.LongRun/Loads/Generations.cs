using Flotilla.Client;

namespace Flotilla.LongRun.Loads;

/// <summary>
/// Records that are replaced again and again. A value follows from the number of its record and its generation, and does not compress.
/// Only one client at a time may write a record; any may read it.
/// </summary>
internal sealed class Generations(FlotillaDatabase db, string prefix, int count, int valueBytes)
{
    private readonly int[] _begun = new int[count];
    private readonly int[] _acknowledged = new int[count];

    public int Count => count;

    public long Writes => _acknowledged.Sum(static generation => (long)generation);

    public int[] Begun() => [.. _begun];

    public int[] Acknowledged() => [.. _acknowledged];

    /// <summary>A record that only this one of several clients writes.</summary>
    public int OwnRecord(int client, int clients, Random random) => (random.Next(count / clients) * clients) + client;

    public async Task WriteAsync(int record)
    {
        var generation = Interlocked.Increment(ref _begun[record]);
        await db.PutAsync(KeyOf(record), ValueOf(record, generation));
        Volatile.Write(ref _acknowledged[record], generation);
    }

    /// <summary>Checks that a read is linearizable. False if it finds no record.</summary>
    public async Task<bool> ReadAsync(int record)
    {
        var least = Volatile.Read(ref _acknowledged[record]);
        if (await db.GetAsync(KeyOf(record)) is not { } found)
        {
            return false;
        }

        Check(found, record, least, Volatile.Read(ref _begun[record]));
        return true;
    }

    /// <summary>Checks each record under a prefix against its bounds, and counts them. The keys end with the records' numbers.</summary>
    public async Task<int> ScanAsync(string under, int[] least, int[] most)
    {
        var seen = 0;
        await foreach (var found in db.ScanAsync(under))
        {
            var record = int.Parse(found.Key.ToString().AsSpan(under.Length), provider: null);
            Check(found, record, least[record], most[record]);
            seen++;
        }

        return seen;
    }

    private string KeyOf(int record) => $"{prefix}{record:00000000}";

    private byte[] ValueOf(int record, int generation)
    {
        var value = new byte[valueBytes];
        new Random(unchecked((record * 7919) + (generation * 15_485_863))).NextBytes(value);
        BitConverter.TryWriteBytes(value, generation);
        return value;
    }

    private void Check(FlotillaRecord found, int record, int least, int most)
    {
        var value = found.Value.Memory.Span;
        var generation = BitConverter.ToInt32(value);
        if (generation < least || generation > most || !value.SequenceEqual(ValueOf(record, generation)))
        {
            Claim.That(false, $"{found.Key} should have an intact generation from {least} to {most}, and says {generation}");
        }
    }
}
