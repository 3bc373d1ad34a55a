using Flotilla.Data;
using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests;
using Flotilla.Topology;

namespace Flotilla.Server.Redis.Commands;

/// <summary>
/// Lists the keys that a Redis client can see under a prefix, page by page in key order, for commands such as <c>SCAN</c> and <c>KEYS</c>.
/// It shows the records of one database for which the client has permission. On the cluster port, only this node's slots are listed,
/// because cluster clients query every master and combine the results.
/// <para>All databases share one key space. The sharded database uses its keys as they are. Every other database
/// (<see cref="RedisDatabase"/>) puts its own prefix before each key, so a listing of the sharded database must skip the keys with such
/// prefixes.</para>
/// </summary>
internal sealed class Listing
{
    /// <summary>The maximum number of records in a page.</summary>
    public const int PageRecords = 1000;

    /// <summary>The maximum size of a page.</summary>
    public const int PageBytes = 1 << 20;

    /// <summary>The most keys of an unsharded database that is listed or flushed atomically. Its writes wait meanwhile.</summary>
    public const int MaxKeysAtOnce = 100_000;

    /// <summary>
    /// The size of a page that starts after a database. It is small, because the next database often follows immediately.
    /// </summary>
    private const int RecordsBehindDatabase = 16;

    private readonly RedisClient _client;
    private readonly ReadOnlyMemory<byte> _databasePrefix; // The database's key prefix; empty for the sharded database.
    private readonly IReadOnlyList<ReadOnlyMemory<byte>> _permittedPrefixes; // Sorted; none is a prefix of another.

    /// <summary>Lists what the client may read in its database.</summary>
    public Listing(RedisClient client, ReadOnlyMemory<byte> prefix = default)
        : this(client, client.State.Database, prefix, isWrite: false)
    {
    }

    /// <summary>Lists what the client may read in a database, or with <paramref name="isWrite"/> what it may write.</summary>
    public Listing(RedisClient client, RedisDatabase? database, ReadOnlyMemory<byte> prefix, bool isWrite)
    {
        _client = client;
        _databasePrefix = database?.Prefix ?? default;
        prefix = RecordKeyOf(prefix);
        _permittedPrefixes = client.Served.Authorizer?.PrefixesFor(client.State.Caller!, isWrite, prefix) ?? [prefix];
        IsForbidden = client.Served.Authorizer is { Mode: AuthMode.On }
            && client.State.Caller!.User?.May(isWrite, _permittedPrefixes[0].Span) == false;
        Slots = client.Ends.IsCluster ? client.Masters.Own : null;
    }

    /// <summary>The answer when a page of records has waited too long for its turn.</summary>
    public static ScanAnswer TooManyPages { get; } = new(ResultCode.Overloaded, [], null, default, default, null, RedisErrors.NoMemory);

    /// <summary>True if the client has no permission for any of the records.</summary>
    public bool IsForbidden { get; }

    /// <summary>The slots whose records are listed; null for all slots.</summary>
    public SlotSet? Slots { get; init; }

    private bool IsSharded => _databasePrefix.IsEmpty;

    /// <summary>A scan that returns no records, and reaches only the shards of the listed database.</summary>
    private ScanRequest EmptyScan => IsSharded
        ? ScanRequest.Nothing
        : ScanRequest.Nothing with { Prefix = _databasePrefix, From = RedisDatabase.Behind(_databasePrefix.Span) };

    /// <summary>A record's key as the client knows it, without the database's prefix.</summary>
    public ReadOnlyMemory<byte> KeyOf(Record record) => record.Key[_databasePrefix.Length..];

    /// <summary>Converts a client's key to the key of its record, by adding the database's prefix.</summary>
    public ReadOnlyMemory<byte> RecordKeyOf(ReadOnlyMemory<byte> key) => RedisDatabase.KeyOf(_databasePrefix, key);

    /// <summary>Reads a page. Values may be omitted, except for their type. A page may be empty although more pages follow.</summary>
    public async ValueTask<ScanAnswer> ReadAsync(ReadOnlyMemory<byte> from, int count)
    {
        var prefixIndex = IndexOfPrefixFor(from.Span);

        await Task.Yield(); // Merging a page and matching its keys take too long for an event loop.
        using var turn = await _client.Server.Options.Memory.BeginPageAsync();
        if (turn is null)
        {
            return TooManyPages;
        }

        // A page that begins after a database starts at a key that ends with '~' (RedisDatabase.Behind).
        var beginsAfterDatabase = IsSharded && from.Span.StartsWith(RedisDatabase.Mark) && from.Span[^1] == '~';
        count = beginsAfterDatabase ? Math.Min(count, RecordsBehindDatabase) : count;
        var request = new ScanRequest(from, _permittedPrefixes[prefixIndex], count, PageBytes) { OmitsValues = true };
        var page = await _client.Served.Gateway.ScanAsync(request, _client.State.Options with { Slots = Slots });
        if (page.Code == ResultCode.Ok)
        {
            page = RestrictToDatabase(page);
        }

        // At the end of one permitted prefix, the listing continues with the next one.
        var isAtEndOfPrefix = page is { Code: ResultCode.Ok, Next: null };
        var hasNextPrefix = prefixIndex + 1 < _permittedPrefixes.Count;
        return isAtEndOfPrefix && hasNextPrefix ? page with { Next = _permittedPrefixes[prefixIndex + 1] } : page;
    }

    /// <summary>Asks the shards for their counts; null if only a listing can tell, as when the client sees only some keys.</summary>
    public async ValueTask<ScanAnswer?> CountAsync()
    {
        var seesWholeDatabase = _permittedPrefixes is [var onlyPrefix] && onlyPrefix.Length <= _databasePrefix.Length;
        if (!seesWholeDatabase)
        {
            return null;
        }

        return await _client.Served.Gateway.ScanAsync(
            EmptyScan with { Counts = true, CountsNoDatabases = true }, _client.State.Options with { Slots = Slots });
    }

    /// <summary>
    /// Passes each page to a function, until the listing ends or <paramref name="isEnough"/> returns true. Returns the first error.
    /// </summary>
    public async ValueTask<string?> ForEachPageAsync(
        Func<IReadOnlyList<Record>, ValueTask<string?>> handlePage,
        Func<bool>? isEnough = null,
        ReadOnlyMemory<byte> first = default,
        int pageRecords = PageRecords)
    {
        ReadOnlyMemory<byte>? next = first;
        while (next is { } from && isEnough?.Invoke() != true)
        {
            var page = await ReadAsync(from, pageRecords);
            if (page.Code != ResultCode.Ok)
            {
                return RedisErrors.Of(page);
            }

            if (page.Records.Count > 0 && await handlePage(page.Records) is { } problem)
            {
                return problem;
            }

            next = page.Next;
        }

        return null;
    }

    /// <summary>The first permitted prefix that contains the key or sorts after it; the last prefix if there is none.</summary>
    private int IndexOfPrefixFor(ReadOnlySpan<byte> key)
    {
        for (var i = 0; i < _permittedPrefixes.Count - 1; i++)
        {
            var prefix = _permittedPrefixes[i].Span;
            if (key.SequenceCompareTo(prefix) <= 0 || key.StartsWith(prefix))
            {
                return i;
            }
        }

        return Math.Max(0, _permittedPrefixes.Count - 1);
    }

    /// <summary>Removes the records of other databases from a page.</summary>
    private ScanAnswer RestrictToDatabase(ScanAnswer page) => IsSharded ? WithoutDatabases(page) : page;

    /// <summary>Drops the records of databases. If the page ends within a database, the next page begins after that database.</summary>
    private static ScanAnswer WithoutDatabases(ScanAnswer page) => page with
    {
        Records = [.. page.Records.Where(static record => RedisDatabase.PrefixLength(record.Key.Span) == 0)],
        Next = page.Next is { } next && RedisDatabase.PrefixLength(next.Span) is > 0 and var end
            ? RedisDatabase.Behind(next.Span[..end])
            : page.Next,
    };
}
