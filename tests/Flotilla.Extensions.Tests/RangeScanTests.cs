using Flotilla.Client;

namespace Flotilla.Extensions.Tests;

/// <summary>Scans from a key to a key, over the shards of a node.</summary>
public sealed class RangeScanTests(SharedCluster shared)
{
    private readonly string _own = SharedCluster.NewPrefix();

    [Fact]
    public async Task A_range_has_the_keys_that_a_sorted_list_has()
    {
        var random = new Random(1);
        byte[] letters = [0, 1, (byte)'{', (byte)'|', (byte)'}', 0xFE, 0xFF];
        FlotillaBytes own = _own;
        byte[] Draw(int longest) => [.. own.Memory.Span, .. random.GetItems(letters, random.Next(longest + 1))];
        var order = Comparer<byte[]>.Create(static (left, right) => left.AsSpan().SequenceCompareTo(right));
        var keys = new SortedSet<byte[]>(Enumerable.Range(0, 300).Select(_ => Draw(4)), order);
        await Task.WhenAll(keys.Select(key => shared.Database.PutAsync(key, "v").AsTask()));

        IFlotillaDatabase[] databases = [shared.Database, new OwnDatabase(shared.Database)];
        for (var round = 0; round < 200; round++)
        {
            var from = round % 5 == 0 ? [] : Draw(3);
            var to = round % 7 == 0 ? [] : Draw(3);
            var prefix = from is [] || to is [] || round % 3 == 0 ? Draw(1) : [];
            var limit = round % 2 == 0 ? 0 : random.Next(1, 50);
            var expected = keys
                .Where(key => key.AsSpan().StartsWith(prefix) && order.Compare(key, from) >= 0)
                .Where(key => to is [] || order.Compare(key, to) < 0)
                .Take(limit == 0 ? keys.Count : limit)
                .ToList();
            foreach (var database in databases)
            {
                var found = database.ScanRangeAsync(from, to, limit, prefix).Select(static record => record.Key.ToArray());
                Assert.Equal(expected, await found.ToListAsync());
            }
        }
    }

    [Fact]
    public async Task A_limit_may_span_pages_and_a_zero_byte_continues_after_a_key()
    {
        string[] keys = [.. Enumerable.Range(1000, 1200).Select(number => $"{_own}{number}")];
        await Task.WhenAll(keys.Select(key => shared.Database.PutAsync(key, "v").AsTask()));
        var found = shared.Database.ScanRangeAsync(from: keys[9] + "\0", limit: 1100).Select(static record => record.Key.ToString());
        Assert.Equal(keys[10..1110], await found.ToArrayAsync());
    }
}
