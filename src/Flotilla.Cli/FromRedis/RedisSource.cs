using System.Globalization;
using System.Text;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Wire.Resp;

namespace Flotilla.Cli.FromRedis;

/// <summary>A place in the keys of a Redis. All keys before it were returned.</summary>
/// <param name="Master">The index of the server.</param>
/// <param name="Cursor">The cursor of <c>SCAN</c> there.</param>
/// <param name="Keys">The number of keys before it.</param>
internal sealed record ScanPlace(int Master = 0, string Cursor = "0", long Keys = 0);

/// <summary>The keys of one database of a Redis server, or of all masters of a Redis Cluster. One caller at a time.</summary>
/// <param name="url">The Redis.</param>
/// <param name="match">Only keys that match this pattern count.</param>
/// <param name="linkTo">Makes the link to a server.</param>
internal sealed class RedisSource(RedisUrl url, byte[] match, Func<RedisUrl, RedisLink> linkTo) : IDisposable
{
    private static readonly byte[][] PageSize = RedisLink.Command("COUNT 1000");
    private readonly List<RedisLink> _masters = [];
    private readonly RedisLink[] _owners = new RedisLink[KeySlot.Count];
    private bool _isCluster;

    /// <summary>Only keys that match this pattern count.</summary>
    public byte[] Match => match;

    /// <summary>The runs of the servers, and their slots. A <see cref="ScanPlace"/> is valid only while this stays the same.</summary>
    public string Layout { get; private set; } = "";

    /// <summary>The error for a Redis Cluster in which <c>SCAN</c> could miss keys.</summary>
    public static CopyException SlotsMove() => new("slots of the Redis Cluster have moved, are moving, or have no master");

    /// <summary>Connects to all servers. Call it once, first.</summary>
    public async Task OpenAsync()
    {
        _masters.Add(linkTo(url));
        Array.Fill(_owners, _masters[0]);
        _isCluster = RedisLink.Field(await _masters[0].AskOneAsync("INFO"), "cluster_enabled") is "1";
        if (_isCluster)
        {
            await OpenMastersAsync((await _masters[0].AskOneAsync("CLUSTER SLOTS")).Items);
        }

        Layout = await ReadLayoutAsync();
    }

    /// <summary>Throws if a scan since <see cref="OpenAsync"/> may have missed keys.</summary>
    public async Task CheckLayoutAsync()
    {
        if (await ReadLayoutAsync() != Layout)
        {
            throw SlotsMove();
        }
    }

    /// <summary>Returns the number of keys in the database, matching or not.</summary>
    /// <param name="notCopied">Gets what Redis has besides these keys; null if that is of no interest.</param>
    public async Task<long> CountAsync(Findings? notCopied = null)
    {
        var keys = 0L;
        foreach (var master in _masters)
        {
            var info = await master.AskOneAsync("INFO");
            if (RedisLink.Field(info, "master_link_status") is "down")
            {
                throw new CopyException($"Redis at {master.Address} is a replica that has lost its master, so its keys may be stale");
            }

            // Such as "db0:keys=3,expires=1,avg_ttl=5000,subexpiry=0".
            foreach (var line in info.Text.Split("\r\n").Select(static line => line.Split(':', '=', ',')))
            {
                if (line is [['d', 'b', ..] name, "keys", ..] && name != $"db{url.Database}")
                {
                    notCopied?.Add("in other databases", Encoding.ASCII.GetBytes(name), NumberBehind("keys", line));
                }
                else if (line is [['d', 'b', ..] own, "keys", ..])
                {
                    keys += NumberBehind("keys", line);
                    notCopied?.Add("hashes whose fields lose their expiry", Encoding.ASCII.GetBytes(own), NumberBehind("subexpiry", line));
                }
            }
        }

        return keys;
    }

    /// <summary>Returns pages of keys, each with its server and the place behind it. A key may come twice.</summary>
    public async IAsyncEnumerable<(RedisLink Master, byte[][] Keys, ScanPlace Next)> ScanAsync(ScanPlace at)
    {
        while (at.Master < _masters.Count)
        {
            var master = _masters[at.Master];
            var page = (await master.AskOneAsync($"SCAN {at.Cursor} MATCH", [match, .. PageSize])).Items;
            var (cursor, keys) = (page[0].Text, page[1].Items);
            at = new ScanPlace(cursor is "0" ? at.Master + 1 : at.Master, cursor, at.Keys + keys.Count);
            yield return (master, [.. keys.Select(static key => key.Bytes.ToArray())], at);
        }
    }

    /// <summary>The server that has a key, if any does.</summary>
    public RedisLink OwnerOf(byte[] key) => _owners[KeySlot.Of(key)];

    /// <summary>Closes the connections.</summary>
    public void Dispose() => _masters.ForEach(static master => master.Dispose());

    private static long NumberBehind(string name, string[] words) =>
        Array.IndexOf(words, name) is >= 0 and var at ? long.Parse(words[at + 1], CultureInfo.InvariantCulture) : 0;

    // Each range has its first and last slot, then the master's host and port.
    private async Task OpenMastersAsync(IReadOnlyList<RespReply> ranges)
    {
        if (ranges.Sum(static range => range.Items[1].Integer - range.Items[0].Integer + 1) != KeySlot.Count)
        {
            throw SlotsMove();
        }

        Dispose();
        _masters.Clear();
        foreach (var range in ranges.Select(static range => range.Items).OrderBy(static range => range[0].Integer))
        {
            var (host, port) = (range[2].Items[0].Text, (int)range[2].Items[1].Integer);
            var address = new HostPort(host is "" ? url.Address.Host : host, port);
            if (_masters.Find(master => master.Address == address) is not { } owner)
            {
                _masters.Add(owner = linkTo(url with { Address = address }));
            }

            _owners.AsSpan((int)range[0].Integer..((int)range[1].Integer + 1)).Fill(owner);
        }
    }

    private async Task<string> ReadLayoutAsync()
    {
        var layout = new List<string>();
        foreach (var master in _masters)
        {
            if (_isCluster)
            {
                // The slots follow eight other words. Only a server's own line shows those that move, in brackets.
                var nodes = (await master.AskOneAsync("CLUSTER NODES")).Text.Split('\n');
                layout.AddRange(nodes.First(static line => line.Contains("myself,", StringComparison.Ordinal)).Split(' ').Skip(8));
            }

            layout.Add(master.RunId);
        }

        return layout.Exists(static word => word.StartsWith('[')) ? throw SlotsMove() : string.Join(' ', layout);
    }
}
