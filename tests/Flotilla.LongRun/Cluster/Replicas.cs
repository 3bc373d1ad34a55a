using System.Net.Http.Json;
using System.Text.Json;
using Flotilla.Contracts.Http;

namespace Flotilla.LongRun.Cluster;

/// <summary>
/// Compares all replicas record by record. A node answers a stale listing from its own replicas wherever it has one, so the listings of
/// all nodes together cover every replica. Nobody may write meanwhile.
/// </summary>
internal static class Replicas
{
    /// <summary>Fails at the first difference, and otherwise says how much was compared.</summary>
    public static async Task<string> CompareAsync(Fleet fleet)
    {
        using var http = fleet.NewHttpClient(TimeSpan.FromMinutes(1));
        Node[] nodes = [.. fleet.Members];
        var listings = Array.ConvertAll(nodes, node => ListAsync(http, node).GetAsyncEnumerator());
        var count = 0L;
        var collections = new List<string>();
        RecordDocument? expected;
        do
        {
            expected = await NextAsync(listings[0]);
            foreach (var (node, listing) in nodes.Zip(listings).Skip(1))
            {
                var found = await NextAsync(listing);
                Claim.That(found == expected, $"{nodes[0].Id} has {Describe(expected)}, but {node.Id} has {Describe(found)}");
            }

            count += expected is null ? 0 : 1;
            if (expected is { Type: not null, Key: { } key })
            {
                collections.Add(key);
            }
        }
        while (expected is not null);

        var elements = await CompareElementsAsync(fleet, http, collections);
        return $"all {nodes.Length} nodes have the same {count:N0} records and {elements:N0} elements of collections";
    }

    /// <summary>A listing has only the size of a collection, and only a leader reads its elements. So each voter leads in turn.</summary>
    private static async Task<int> CompareElementsAsync(Fleet fleet, HttpClient http, List<string> collections)
    {
        var asked = fleet.Members.First();
        var expected = await ReadElementsAsync(http, asked, collections);
        Claim.That(expected.Count > 0, "no collection has elements");
        foreach (var shard in (await fleet.StatusOfAsync(asked))!.Shards)
        {
            foreach (var voter in fleet.Members.Where(node => shard.Voters.Contains(node.Id, StringComparer.Ordinal)))
            {
                await fleet.AsAdminAsync("transfer-leader", $"{shard.Id}", voter.Id);
                var found = await ReadElementsAsync(http, voter, collections);
                var leader = (await fleet.StatusOfAsync(voter))!.Shards.Single(one => one.Id == shard.Id).Leader;
                Claim.That(leader == voter.Id, $"{voter.Id} has lost the leadership of shard {shard.Id} while its elements were read");
                Claim.That(found.SequenceEqual(expected), $"the collections differ while {voter.Id} leads shard {shard.Id}");
            }
        }

        return expected.Count;
    }

    private static async Task<List<(string Key, string Json)>> ReadElementsAsync(HttpClient http, Node node, List<string> collections)
    {
        var elements = new List<(string, string)>();
        foreach (var key in collections)
        {
            string? cursor = null;
            do
            {
                var address = new Uri($"https://{node.Http}/elements?key={Uri.EscapeDataString(key)}&limit=1000{ParameterOf(cursor)}");
                var page = (await http.GetFromJsonAsync(address, DocumentsJson.Default.ElementsResponse))!;
                elements.AddRange(page.Items.Select(item => (key, JsonSerializer.Serialize(item, DocumentsJson.Default.ElementDocument))));
                cursor = page.Cursor;
            }
            while (cursor is not null);
        }

        return elements;
    }

    private static string ParameterOf(string? cursor) => cursor is null ? "" : $"&cursor={Uri.EscapeDataString(cursor)}";

    private static string Describe(RecordDocument? record) =>
        record is null ? "no further record" : $"{record.Key ?? record.KeyBase64} in version {record.Version}";

    private static async ValueTask<RecordDocument?> NextAsync(IAsyncEnumerator<RecordDocument> listing) =>
        await listing.MoveNextAsync() ? listing.Current : null;

    /// <summary>Leaves out the records that expire, because they may do so between two listings.</summary>
    private static async IAsyncEnumerable<RecordDocument> ListAsync(HttpClient http, Node node)
    {
        string? cursor = null;
        do
        {
            var address = new Uri($"https://{node.Http}/kv?prefix=&limit=1000&consistency=stale{ParameterOf(cursor)}");
            var page = (await http.GetFromJsonAsync(address, DocumentsJson.Default.ListResponse))!;
            foreach (var record in page.Items.Where(static record => record.ExpiresAtMs is null))
            {
                yield return record;
            }

            cursor = page.Cursor;
        }
        while (cursor is not null);
    }
}
