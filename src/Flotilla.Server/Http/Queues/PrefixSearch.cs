using System.Text;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;
using Flotilla.Data;
using Flotilla.Node;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Http.Queues;

/// <summary>Finds the key prefixes of applications that have queues, for an operator who does not know them.</summary>
/// <remarks>
/// Any key can be followed by a queue's key, so only a read of all keys finds all queues. That takes long, so the first response is a quick
/// search: it visits each first segment of the keys, such as <c>shop/</c> or <c>shop:</c>, and looks for queues directly below it. If it
/// has skipped keys, its cursor leads to further responses, which read the keys from there on.
/// </remarks>
internal sealed class PrefixSearch(QueueReader reader, string searchedPrefix, CallOptions call)
{
    private const int MaxQuickPages = 200;
    private const int KeysPerQuickPage = 100;
    private const int MaxFullPages = 20;
    private const int KeysPerFullPage = 2000;

    private readonly byte[] _searchedPrefixBytes = Encoding.UTF8.GetBytes(searchedPrefix);
    private readonly SortedSet<string> _found = new(StringComparer.Ordinal);

    /// <summary>Runs the quick search of the keys that begin with the prefix.</summary>
    public async Task<QueuePrefixesDocument> BeginAsync()
    {
        await ProbeAsync(searchedPrefix);
        ReadOnlyMemory<byte>? from = _searchedPrefixBytes;
        ReadOnlyMemory<byte>? firstSkipped = null;
        for (var pages = 0; pages < MaxQuickPages && from is { } start; pages++)
        {
            var page = await ReadAsync(start, _searchedPrefixBytes, KeysPerQuickPage);
            from = QueueReader.NextOf(page, _searchedPrefixBytes);

            // The page has shown all keys of its segments, except for the last segment, which may continue. Instead of reading the rest of
            // that segment, look only where its queues would be, and then skip it.
            if (from is not null && page.Records is [.., var last] && SegmentOf(last.Key.Span) is { } segment)
            {
                await ProbeAsync(Encoding.UTF8.GetString(segment));
                firstSkipped ??= from;
                from = Prefixes.Behind(segment); // The first key after all keys of the segment.
            }
        }

        return ResultOf(reader.IsUpgraded ? firstSkipped ?? from : null);
    }

    /// <summary>Reads the next keys without skipping any that could have another application's prefix.</summary>
    public async Task<QueuePrefixesDocument> ContinueAsync(ReadOnlyMemory<byte> next)
    {
        ReadOnlyMemory<byte>? from = next;
        for (var pages = 0; pages < MaxFullPages && from is { } start; pages++)
        {
            var page = await ReadAsync(start, _searchedPrefixBytes, KeysPerFullPage);
            from = QueueReader.NextOf(page, _searchedPrefixBytes);

            // The other keys of this application's queues can show no further prefix.
            if (from is not null && page.Records is [.., var last] && ApplicationOf(last) is not null)
            {
                from = Prefixes.Behind(last.Key.Span[..(last.Key.Span.IndexOf((byte)'{') + 1)]);
            }
        }

        return ResultOf(from);
    }

    private static string? ApplicationOf(Record record) =>
        QueueKeys.MayBelongToQueue(record.Key.Span) ? QueueKeys.PrefixIn(Encoding.UTF8.GetString(record.Key.Span)) : null;

    private QueuePrefixesDocument ResultOf(ReadOnlyMemory<byte>? next) =>
        new([.. _found]) { Cursor = next is { } key ? new QueueCursor(key).ToString() : null };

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
        var page = await reader.ScanAsync(new ScanRequest(from, prefix, limit, MaxBytes: 512 << 10) { OmitsValues = true }, call);
        _found.UnionWith(page.Records.Select(ApplicationOf).OfType<string>());
        return page;
    }
}
