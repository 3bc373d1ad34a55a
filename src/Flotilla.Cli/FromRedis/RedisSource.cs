using System.Text;
using Flotilla.Backup;
using Flotilla.Backup.Rebuild;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Redis;
using Flotilla.Wire.Resp;

namespace Flotilla.Cli.FromRedis;

/// <summary>A position in a scan of a Redis. All keys before it have been returned.</summary>
/// <param name="Master">The index of the server, or of the database.</param>
/// <param name="Cursor">The cursor of <c>SCAN</c> there.</param>
/// <param name="Keys">The number of keys before the position.</param>
internal sealed record ScanPosition(int Master = 0, string Cursor = "0", long Keys = 0);

/// <summary>
/// The Redis from which <c>flotilla copy-redis</c> reads: one server, or all masters of a Redis Cluster. It keeps one link for each
/// database of each server, and scans them one after another. One caller at a time.
/// </summary>
/// <param name="url">The Redis.</param>
/// <param name="match">Only keys that match this pattern count.</param>
/// <param name="targetDatabase">
/// The database of Flotilla that receives the URL's database; null for the default, sharded one. Other databases keep their numbers.
/// </param>
/// <param name="linkTo">Makes the link to a server.</param>
internal sealed class RedisSource(RedisUrl url, byte[] match, RedisDatabase? targetDatabase, Func<RedisUrl, RedisLink> linkTo) : IDisposable
{
    /// <summary>The largest number of keys for which a page of a scan asks.</summary>
    public const int PageKeys = 1000;

    private readonly List<RedisLink> _masters = [];
    private readonly HostPort[] _addressOfSlot = new HostPort[KeySlot.Count];

    /// <summary>Only keys that match this pattern count.</summary>
    public byte[] Match => match;

    /// <summary>Whether the pattern matches every key, so that the key counts of Redis apply.</summary>
    public bool MatchesAll => match is [(byte)'*'];

    /// <summary>The ID of the cluster that receives the copy, which therefore can't be the source.</summary>
    public required string TargetClusterId { get; init; }

    /// <summary>The run IDs of the only servers to which the links may lead; null for any servers.</summary>
    public IReadOnlySet<string>? ExpectedServers { get; set; }

    /// <summary>
    /// The run IDs of the servers, and their slots. A <see cref="ScanPosition"/> is valid only while these are unchanged.
    /// </summary>
    public string Layout { get; private set; } = "";

    /// <summary>The databases that the copy covers, including empty ones.</summary>
    public List<int> Databases { get; } = [url.Database];

    /// <summary>Whether a URL without a database covers all databases even if Redis has no keys yet.</summary>
    public bool ExpectsNewKeys { get; init; }

    /// <summary>Whether the Redis is a Redis Cluster.</summary>
    public bool IsCluster { get; private set; }

    /// <summary>One link to each server.</summary>
    public IEnumerable<RedisLink> Servers => _masters.DistinctBy(static master => master.Address);

    /// <summary>One link to each database of each server.</summary>
    public IReadOnlyList<RedisLink> Links => _masters;

    /// <summary>The error for an address that leads to another server than before, as a DNS name does after a failover.</summary>
    public static CopyException OtherServer(HostPort address) =>
        new($"the address {address} now leads to another Redis server", FailureKind.Unavailable) { IsRecoverable = true };

    /// <summary>Reads one page of the keys that match a pattern. The cursor "0" begins a scan, and is returned at its end.</summary>
    public static async Task<(string Cursor, byte[][] Keys)> ScanPageAsync(RedisLink link, string cursor, byte[] pattern, int count)
    {
        var page = (await link.CallOneAsync($"SCAN {cursor} MATCH", [pattern, .. RedisLink.Command($"COUNT {count}")])).Items;
        return (page[0].Text, [.. page[1].Items.Select(static key => key.Bytes.ToArray())]);
    }

    /// <summary>The error for a Redis Cluster in which <c>SCAN</c> could miss keys.</summary>
    public static CopyException SlotsMove() =>
        new("slots of the Redis Cluster have moved, are moving, or have no master") { IsRecoverable = true };

    /// <summary>Connects to all servers. Call it once, first.</summary>
    public async Task OpenAsync()
    {
        var first = linkTo(url);
        _masters.Add(first);
        IsCluster = await IsClusterAsync(first);
        ThrowIfTarget(first);
        var hasDatabases = true;
        if (IsCluster)
        {
            // Only Valkey has several databases in a cluster. This link is replaced, so it may be left in another database.
            var ranges = (await first.CallOneAsync("CLUSTER SLOTS")).Items;
            hasDatabases = url.IsWhole && await first.CallOneOptionalAsync("SELECT 1") is not null;
            await OpenMastersAsync(ranges);
        }

        if (url.IsWhole && hasDatabases && await NonEmptyDatabasesAsync() is var nonEmpty && (nonEmpty.Count > 0 || ExpectsNewKeys))
        {
            // The URL names no database, so the copy covers all of them. If database 0 is copied into Flotilla's database N, then database
            // N of Redis is left out. Only databases that have keys get links.
            Databases.AddRange(
                Enumerable.Range(1, RedisDatabase.Numbers - 1).Where(number => $"{number}" != targetDatabase?.Name));
            foreach (var number in Databases.Where(nonEmpty.Contains))
            {
                await OpenDatabaseAsync(number);
            }
        }

        Layout = await ReadLayoutAsync();
        ThrowIfUnexpected();
    }

    /// <summary>Connects to one of the <see cref="Databases"/>, unless it has its links already.</summary>
    public async Task OpenDatabaseAsync(int database)
    {
        if (Has(database))
        {
            return;
        }

        foreach (var server in Servers.ToList())
        {
            _masters.Add(linkTo(server.Url with { Database = database }));
            await _masters[^1].CallAsync([]); // Connect now, so that a later restart is detected.
        }

        ThrowIfUnexpected();
    }

    /// <summary>The databases that have keys now, whether the copy covers them or not.</summary>
    public async Task<HashSet<int>> NonEmptyDatabasesAsync()
    {
        var databases = new HashSet<int>();
        foreach (var server in Servers)
        {
            var keyspace = await Keyspace.ReadAsync(server);
            databases.UnionWith(keyspace?.Select(static line => line.Database) ?? await TryDatabasesAsync(server));
        }

        return databases;
    }

    /// <summary>The run ID that a new connection to the URL finds; null if none can be made. The source need not be open.</summary>
    public async Task<string?> FindRunIdAtUrlAsync()
    {
        using var link = linkTo(url);
        try
        {
            await link.CallAsync([]);
            return link.RunId;
        }
        catch (CopyException)
        {
            return null;
        }
    }

    /// <summary>
    /// Throws unless a source that was opened later has the same data: the same servers, or other replicas of the same masters. An address
    /// for readers may lead to any replica.
    /// </summary>
    public async Task CheckSameDataAsync(RedisSource later)
    {
        var identities = new HashSet<string>(StringComparer.Ordinal);
        foreach (var link in later.Links)
        {
            identities.UnionWith(await IdentitiesOfAsync(link));
        }

        foreach (var link in _masters)
        {
            if (await IdentitiesOfAsync(link) is [_, ..] known && !identities.Overlaps(known))
            {
                throw OtherServer(url.Address);
            }
        }

        static async Task<List<string>> IdentitiesOfAsync(RedisLink link)
        {
            var replicationId = RedisLink.Field(await link.CallOneOptionalAsync("INFO replication"), "master_replid");
            return [.. new[] { RedisLink.Field(link.ServerInfo, "run_id"), replicationId }.OfType<string>()];
        }
    }

    /// <summary>Throws if a scan since <see cref="OpenAsync"/> may have missed keys.</summary>
    public async Task CheckLayoutAsync()
    {
        if (await ReadLayoutAsync() != Layout)
        {
            throw SlotsMove();
        }
    }

    /// <summary>Returns the number of keys in the databases, matching or not; 0 if Redis does not report it.</summary>
    /// <param name="notCopied">Receives what Redis has besides these keys; null if that is of no interest.</param>
    public async Task<long> CountAsync(Findings? notCopied = null)
    {
        var keys = 0L;
        foreach (var master in Servers)
        {
            if (RedisLink.Field(await master.CallOneOptionalAsync("INFO replication"), "master_link_status") is "down")
            {
                throw new CopyException($"Redis at {master.Address} is a replica that has lost its master, so its keys may be stale");
            }

            foreach (var line in await Keyspace.ReadAsync(master) ?? [])
            {
                var name = Encoding.ASCII.GetBytes($"db{line.Database}");
                if (!Has(line.Database))
                {
                    notCopied?.Add("in other databases", name, line.Keys);
                    continue;
                }

                keys += line.Keys;
                foreach (var (counter, count) in line.UnknownExpiries)
                {
                    notCopied?.Add($"copied without an unknown kind of expiry ({counter}), in database", name, count);
                }
            }
        }

        return keys;
    }

    /// <summary>True if a database has no key, matching or not.</summary>
    public async Task<bool> IsEmptyAsync(int database)
    {
        if (!Has(database))
        {
            return true;
        }

        var start = new ScanPosition(_masters.FindIndex(master => master.Database == database));
        var pages = ScanAsync(start, [(byte)'*']).TakeWhile(page => page.Master.Database == database);
        return !await pages.AnyAsync(static page => page.Keys.Length > 0);
    }

    /// <summary>Whether a database is read: it is that of the URL, had keys at the beginning, or was opened later.</summary>
    public bool Has(int database) => _masters.Exists(master => master.Database == database);

    /// <summary>The database of Flotilla that receives a database of Redis; null for the sharded one.</summary>
    public RedisDatabase? TargetOf(int database) => database == url.Database ? targetDatabase : RedisDatabase.Named($"{database}");

    /// <summary>What the keys of a database begin with in Flotilla.</summary>
    public ReadOnlyMemory<byte> PrefixOf(int database) => TargetOf(database)?.Prefix ?? default;

    /// <summary>The key in Flotilla for a key of Redis.</summary>
    public byte[] RecordKeyOf(int database, byte[] key) => [.. PrefixOf(database).Span, .. key];

    /// <summary>Warns about losses that can't be attributed to a key.</summary>
    public async Task WarnAsync()
    {
        foreach (var master in _masters)
        {
            if (await master.CallOneOptionalAsync("INFO keyspace") is null)
            {
                master.Say("refuses INFO. Make sure that it has no keys in databases that are not copied, and is not a stale replica");
                return;
            }
        }
    }

    /// <summary>Returns pages of keys, each with its server and the position after it. A key may be returned twice.</summary>
    public IAsyncEnumerable<(RedisLink Master, byte[][] Keys, ScanPosition Next)> ScanAsync(ScanPosition at) => ScanAsync(at, match);

    /// <summary>The server that has a key, if any does.</summary>
    public RedisLink OwnerOf(int database, byte[] key)
    {
        var address = IsCluster ? _addressOfSlot[KeySlot.Of(key)] : url.Address;
        return _masters.Find(master => master.Database == database && master.Address == address)!;
    }

    /// <summary>Closes the connections.</summary>
    public void Dispose() => _masters.ForEach(static master => master.Dispose());

    // Any of these commands may be disabled. A cluster that was mistaken for a single server would be copied only in part.
    private static async Task<bool> IsClusterAsync(RedisLink server)
    {
        if (RedisLink.Field(await server.CallOneOptionalAsync("INFO cluster"), "cluster_enabled") is { } enabled)
        {
            return enabled is "1";
        }

        if (ValueOf("mode", await server.CallOneOptionalAsync("HELLO")) is { } mode)
        {
            return mode is "cluster";
        }

        return await server.CallOneOptionalAsync("CLUSTER SLOTS") is not null;
    }

    // Looks up a name in a list of alternating names and values.
    private static string? ValueOf(string name, RespReply? pairs) =>
        pairs?.Items.Chunk(2).FirstOrDefault(pair => pair[0].Text == name)?[^1].Text;

    /// <summary>Describes the slots for the <see cref="Layout"/>: by CLUSTER NODES if it is allowed, otherwise by CLUSTER SLOTS.</summary>
    private static async Task<IEnumerable<string>> SlotsOfAsync(RedisLink master)
    {
        // The slots follow eight other fields. Only a server's own line shows migrating slots, in brackets.
        var nodes = (await master.CallOneOptionalAsync("CLUSTER NODES"))?.Text.Split('\n') ?? [];
        var ownLine = Array.Find(nodes, static line => line.Contains("myself,", StringComparison.Ordinal));
        if (ownLine is not null)
        {
            return ownLine.Split(' ').Skip(8);
        }

        // Each range is described as FIRST-LAST@HOST:PORT.
        var ranges = (await master.CallOneAsync("CLUSTER SLOTS")).Items.Select(static range => range.Items);
        return ranges
            .Select(static range => $"{range[0].Integer}-{range[1].Integer}@{range[2].Items[0].Text}:{range[2].Items[1].Integer}")
            .Order(StringComparer.Ordinal);
    }

    // Every comparison of a cluster with itself would find it equal. Nodes of release 1.10.0 do not report their cluster.
    private void ThrowIfTarget(RedisLink server)
    {
        var clusterId = RedisLink.Field(server.ServerInfo, "flotilla_cluster_id");
        if (RedisLink.Field(server.ServerInfo, "server_name") is "flotilla" && (clusterId is null || clusterId == TargetClusterId))
        {
            throw new CopyException(
                $"{server.Address} is a Redis port of Flotilla itself. Nothing was written. Give the URL of the Redis to copy from");
        }
    }

    private void ThrowIfUnexpected()
    {
        if (ExpectedServers?.SetEquals(_masters.Select(static master => master.RunId)) == false)
        {
            throw IsCluster ? SlotsMove() : OtherServer(url.Address);
        }
    }

    // Finds the databases that have keys on a server that refuses INFO.
    private async Task<List<int>> TryDatabasesAsync(RedisLink server)
    {
        using var link = linkTo(server.Url);
        var nonEmpty = new List<int>();
        for (var number = 0; number < RedisDatabase.Numbers && await link.CallOneOptionalAsync($"SELECT {number}") is not null; number++)
        {
            var (cursor, keys) = await ScanPageAsync(link, "0", [(byte)'*'], count: 1);
            if (cursor is not "0" || keys.Length > 0)
            {
                nonEmpty.Add(number);
            }
        }

        return nonEmpty;
    }

    private async IAsyncEnumerable<(RedisLink Master, byte[][] Keys, ScanPosition Next)> ScanAsync(ScanPosition at, byte[] pattern)
    {
        while (at.Master < _masters.Count)
        {
            var master = _masters[at.Master];
            var (cursor, keys) = await ScanPageAsync(master, at.Cursor, pattern, PageKeys);

            // The cursor "0" ends the scan of this server, and also begins the scan of the next one.
            at = new ScanPosition(cursor is "0" ? at.Master + 1 : at.Master, cursor, at.Keys + keys.Length);
            yield return (master, keys, at);
        }
    }

    // Each range has its first and last slot, then the master's host, port, id and other names.
    private async Task OpenMastersAsync(IReadOnlyList<RespReply> ranges)
    {
        if (ranges.Sum(static range => range.Items[1].Integer - range.Items[0].Integer + 1) != KeySlot.Count)
        {
            throw SlotsMove();
        }

        // Replace the link to the server of the URL by a link to each master.
        Dispose();
        _masters.Clear();
        foreach (var range in ranges.Select(static range => range.Items).OrderBy(static range => range[0].Integer))
        {
            var endpoint = range[2].Items;
            var host = endpoint[0].Text;
            var otherNames = endpoint.ElementAtOrDefault(3);
            if (host is "?")
            {
                // The master is configured to announce a host name, but has none.
                host = ValueOf("ip", otherNames) ?? "";
            }

            // An empty host stands for the host that was asked.
            var address = new HostPort(host is "" ? url.Address.Host : host, (int)endpoint[1].Integer);
            if (!_masters.Exists(master => master.Address == address))
            {
                // Masters often announce IP addresses, but share a certificate that has only the cluster's name.
                string[] names = [host, ValueOf("hostname", otherNames) ?? "", .. url.TlsNames];
                names = Array.FindAll(names, static name => name is not "");
                _masters.Add(linkTo(url with { Address = address, TlsNames = names }));
            }

            var firstSlot = (int)range[0].Integer;
            var lastSlot = (int)range[1].Integer;
            _addressOfSlot.AsSpan(firstSlot..(lastSlot + 1)).Fill(address);
        }
    }

    private async Task<string> ReadLayoutAsync()
    {
        var layout = new List<string>();
        foreach (var master in _masters)
        {
            layout.AddRange(IsCluster ? await SlotsOfAsync(master) : []);
            layout.Add($"{master.RunId}/{master.Database}");
        }

        // CLUSTER NODES shows a slot that is migrating in brackets.
        return layout.Exists(static word => word.StartsWith('[')) ? throw SlotsMove() : string.Join(' ', layout);
    }
}
