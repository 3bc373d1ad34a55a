using System.Text;
using Flotilla.Client;

namespace Flotilla.Cluster.Tests.Harness;

/// <summary>100 MB of records, which are written in scattered order and read back. Each round of writes gives them new values.</summary>
internal sealed class BulkRecords(FlotillaClientOptions options)
{
    /// <summary>The memory of a node whose cache holds less than a third of these records.</summary>
    public const string SmallMemory = "256MiB";

    private const int Records = 100_000;
    private const int RecordsPerBatch = 250;
    private const int ValueBytes = 1000;
    private const int Prime = 7919;

    private int _round;

    /// <summary>Checks the records of the last round, if there was one, and then overwrites them all.</summary>
    public async Task CheckAndOverwriteAsync()
    {
        if (_round > 0)
        {
            await CheckAsync();
        }

        _round++;
        using var client = new FlotillaClient(options);
        var batches = Enumerable.Range(0, Records).Select(static position => position * Prime % Records).Chunk(RecordsPerBatch);
        await Parallel.ForEachAsync(batches, new ParallelOptions { MaxDegreeOfParallelism = 4 }, async (numbers, cancel) =>
        {
            var puts = Array.ConvertAll(numbers, number => BatchCommand.Put(Encoding.ASCII.GetBytes(KeyOf(number)), ValueOf(number)));
            var results = await client.BatchAsync(puts, stale: false, cancel);
            Assert.All(results, static result => Assert.True(result.Outcome == CallOutcome.Ok, $"{result.Error}"));
        });
    }

    /// <summary>Asserts that the cluster has exactly the records of the last round.</summary>
    public async Task CheckAsync()
    {
        using var client = new FlotillaClient(options);
        var number = 0;
        await foreach (var page in client.ScanAsync("bulk/"u8.ToArray()))
        {
            Assert.True(page.Document is not null, $"{page.Error}");
            foreach (var record in page.Document.Items)
            {
                Assert.Equal((KeyOf(number), Encoding.ASCII.GetString(ValueOf(number))), (record.Key, record.Value));
                number++;
            }
        }

        Assert.Equal(Records, number);
    }

    private static string KeyOf(int number) => $"bulk/{number:D6}";

    private byte[] ValueOf(int number) => new Random((_round * Records) + number).GetItems("0123456789abcdef"u8, ValueBytes);
}
