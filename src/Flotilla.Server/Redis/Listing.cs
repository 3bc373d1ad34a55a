using Flotilla.Data;
using Flotilla.Node;
using Flotilla.Shards;
using Flotilla.Topology;

namespace Flotilla.Server.Redis;

/// <summary>
/// The records that a client sees under a prefix, page by page in the order of keys: those that it has the right for, and on the cluster
/// port those of this node's slots, since such clients ask every master and add up the answers.
/// </summary>
internal sealed class Listing
{
    /// <summary>The most records of a page.</summary>
    public const int PageRecords = 1000;

    /// <summary>The most bytes of a page.</summary>
    public const int PageBytes = 1 << 20;

    private readonly RedisClient _client;
    private readonly IReadOnlyList<ReadOnlyMemory<byte>> _prefixes; // In order; none begins with another.

    /// <summary>Lists what the client may read, or with <paramref name="isWrite"/> what it may write.</summary>
    public Listing(RedisClient client, ReadOnlyMemory<byte> prefix = default, bool isWrite = false)
    {
        _client = client;
        _prefixes = client.Served.Gate?.PrefixesFor(client.Caller!, isWrite, prefix) ?? [prefix];
        Slots = client.Ends.IsCluster ? client.Masters.Own : null;
    }

    /// <summary>Only the records of these slots; null for all.</summary>
    public SlotSet? Slots { get; init; }

    /// <summary>Reads a page. It may be empty although more follow.</summary>
    public async ValueTask<ScanAnswer> ReadAsync(ReadOnlyMemory<byte> from, int count)
    {
        var at = 0;
        while (at < _prefixes.Count - 1 && from.Span.SequenceCompareTo(_prefixes[at].Span) > 0 && !from.Span.StartsWith(_prefixes[at].Span))
        {
            at++;
        }

        await Task.Yield(); // Merging a page and matching its keys take too long for a loop.
        using var turn = await _client.Server.Options.Memory.BeginPageAsync();
        if (turn is null)
        {
            return DataRequests.TooManyPages;
        }

        var page = await _client.Served.Gateway.ScanAsync(
            new ScanRequest(from, _prefixes[at], count, PageBytes), _client.Options with { Slots = Slots });
        return page is { Code: ResultCode.Ok, Next: null } && at + 1 < _prefixes.Count ? page with { Next = _prefixes[at + 1] } : page;
    }

    /// <summary>Asks the shards for their counts; null if the client sees only some keys.</summary>
    public async ValueTask<ScanAnswer?> CountAsync() => _prefixes is [{ IsEmpty: true }]
        ? await _client.Served.Gateway.ScanAsync(ScanRequest.Nothing with { Counts = true }, _client.Options with { Slots = Slots })
        : null;

    /// <summary>Reads all pages, or until <paramref name="isEnough"/>. Returns the first error.</summary>
    public async ValueTask<string?> ForEachPageAsync(
        Func<IReadOnlyList<Record>, ValueTask<string?>> take, Func<bool>? isEnough = null, ReadOnlyMemory<byte> first = default)
    {
        for (ReadOnlyMemory<byte>? next = first; next is { } from && isEnough?.Invoke() != true;)
        {
            var page = await ReadAsync(from, PageRecords);
            if (page.Code != ResultCode.Ok)
            {
                return RedisErrors.Of(page.Code, page.Detail);
            }

            if (page.Records.Count > 0 && await take(page.Records) is { } problem)
            {
                return problem;
            }

            next = page.Next;
        }

        return null;
    }
}
