using System.Net.Http.Json;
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
        }
        while (expected is not null);

        return $"all {nodes.Length} nodes have the same {count:N0} records";
    }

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
            var next = cursor is null ? "" : $"&cursor={Uri.EscapeDataString(cursor)}";
            var address = new Uri($"https://{node.Http}/kv?prefix=&limit=1000&consistency=stale{next}");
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
