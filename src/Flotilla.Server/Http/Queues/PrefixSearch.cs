using System.Text;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;
using Flotilla.Data;
using Flotilla.Node;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Http.Queues;

/// <summary>Finds the key prefixes of applications that have queues, for an operator who does not know them.</summary>
/// <remarks>
/// Reading all keys would take too long. The search visits each first segment of the keys, such as <c>shop/</c> or <c>shop:</c>, and looks
/// for queues directly below it. It finds a longer prefix only if it happens to read one of that prefix's queue keys.
/// </remarks>
internal sealed class PrefixSearch(QueueReader reader, string searchedPrefix, CallOptions call)
{
    private const int MaxPages = 200;
    private const int KeysPerPage = 100;

    private readonly byte[] _searchedPrefixBytes = Encoding.UTF8.GetBytes(searchedPrefix);
    private readonly SortedSet<string> _found = new(StringComparer.Ordinal);

    /// <summary>Searches the keys that begin with the prefix.</summary>
    public async Task<QueuePrefixesDocument> RunAsync()
    {
        await ProbeAsync(searchedPrefix);
        ReadOnlyMemory<byte>? from = _searchedPrefixBytes;
        for (var pages = 0; pages < MaxPages && from is { } start; pages++)
        {
            var page = await ReadAsync(start, _searchedPrefixBytes, KeysPerPage);
            from = QueueReader.NextOf(page, _searchedPrefixBytes);

            // The page has shown all keys of its segments, except for the last segment, which may continue. Instead of reading the rest of
            // that segment, look only where its queues would be, and then skip it.
            if (from is not null && SegmentOf(page.Records[^1].Key.Span) is { } segment)
            {
                await ProbeAsync(Encoding.UTF8.GetString(segment));
                from = Prefixes.Behind(segment); // The first key after all keys of the segment.
            }
        }

        return new QueuePrefixesDocument([.. _found]);
    }

    // The key up to and including the first separator after the searched prefix; null if there is no separator.
    private byte[]? SegmentOf(ReadOnlySpan<byte> key)
    {
        var separator = key[_searchedPrefixBytes.Length..].IndexOfAny((byte)'/', (byte)':');
        return separator >= 0 ? key[..(_searchedPrefixBytes.Length + separator + 1)].ToArray() : null;
    }

    // Reads the first queue key of an application with this prefix, if there is one. ReadAsync then adds the prefix to the result.
    private Task ProbeAsync(string prefix) => QueueKeys.PrefixRefusal(prefix) is null
        ? ReadAsync(from: default, Encoding.UTF8.GetBytes(QueueKeys.RootOf(prefix)), limit: 1)
        : Task.CompletedTask;

    // Reads a page of keys. For each key that belongs to a queue, adds the prefix of its application to the result.
    private async Task<ScanAnswer> ReadAsync(ReadOnlyMemory<byte> from, byte[] prefix, int limit)
    {
        var page = await reader.ScanAsync(new ScanRequest(from, prefix, limit, MaxBytes: 64 << 10) { OmitsValues = true }, call);
        var keys = page.Records.Select(static record => Encoding.UTF8.GetString(record.Key.Span));
        _found.UnionWith(keys.Select(QueueKeys.PrefixIn).OfType<string>());
        return page;
    }
}
