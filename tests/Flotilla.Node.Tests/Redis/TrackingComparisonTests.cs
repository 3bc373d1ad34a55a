using Flotilla.Node.Tests.Clusters;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Testing;
using Flotilla.Testing.Servers;

namespace Flotilla.Node.Tests.Redis;

/// <summary><c>CLIENT TRACKING</c> against the <c>redis-server</c> on the PATH (tests/redis/README.md).</summary>
public sealed class TrackingComparisonTests : IDisposable
{
    private const int Rounds = 40;
    private const int CommandsOfRound = 6;

    private static readonly string[] Options =
        ["BCAST", "OPTIN", "OPTOUT", "NOLOOP", "PREFIX a", "PREFIX ab", "PREFIX b", "REDIRECT x", "?"];

    private static readonly string[] OtherCommands =
    [
        "CLIENT TRACKING OFF", "CLIENT TRACKING OFF", "CLIENT TRACKING MAYBE", "CLIENT TRACKING ON REDIRECT 999", "CLIENT CACHING YES",
        "CLIENT CACHING NO", "CLIENT CACHING MAYBE", "CLIENT GETREDIR", "PING",
    ];

    // Each # becomes a key.
    private static readonly string[] Reads = ["GET #", "MGET # #", "EXISTS #", "TTL #", "HGETALL #", "LLEN #", "MULTI, TYPE #, EXEC"];

    private static readonly string[] Writes =
    [
        "SET # 1", "INCR #", "DEL #", "DEL # #", "MSET # 1 # 2", "HSET # f 1", "RPUSH # x", "LPOP #", "PERSIST #", "RENAME # #",
        "MULTI, APPEND # 1, EXEC",
    ];

    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("flotilla-tracking-");
    private SplitMix64 _random = new(1);

    [Fact, Slow]
    public async Task Random_options_get_the_replies_of_Redis()
    {
        await using var redis = await RealRedis.StartAsync();
        await using var node = await RealNode.StartAsync(_folder, static options => options);
        using var theirs = await RedisConnection.OpenAsync(redis.Port, protocol: 3);
        using var ours = await RedisConnection.OpenAsync(node.Resp!.Value.Port, protocol: 3);
        for (var i = 0; i < 500; i++)
        {
            var options = string.Concat(Enumerable.Range(0, Below(4)).Select(_ => $" {Pick(Options)}"));
            var commands = $"{(Below(2) == 0 ? $"CLIENT TRACKING ON{options}" : Pick(OtherCommands))}, CLIENT TRACKINGINFO";
            Assert.Equal((commands, await theirs.ExchangeAsync(commands)), (commands, await ours.ExchangeAsync(commands)));
        }
    }

    [Theory, Slow]
    [InlineData("ON"), InlineData("ON NOLOOP"), InlineData("ON OPTIN"), InlineData("ON OPTOUT")]
    [InlineData("ON BCAST PREFIX a PREFIX end")]
    public async Task Random_commands_invalidate_every_key_that_Redis_invalidates(string options)
    {
        await using var redis = await RealRedis.StartAsync();
        using var theirs = new Clients(
            await RedisConnection.OpenAsync(redis.Port, protocol: 3), await RedisConnection.OpenAsync(redis.Port), options);
        var rounds = new List<(List<(bool IsOfTracker, string Text)> Commands, HashSet<string> Expected)>();
        while (rounds.Count < Rounds)
        {
            var commands = Enumerable.Range(0, CommandsOfRound).Select(_ => NextCommand(theirs.Caching)).ToList();
            rounds.Add((commands, await theirs.RunAsync(commands)));
        }

        Assert.InRange(rounds.Sum(static round => round.Expected.Count), 5, int.MaxValue);

        // The node runs in virtual time, because it invalidates everything if its process pauses for a second.
        new SimulatedWorld(1).Run(async () =>
        {
            var cluster = await SimulatedCluster.StartAsync(1, change: static o => o with { RespDatabase = RedisDatabase.Named("app") });
            using var ours = new Clients(await cluster.RedisToAsync(0, protocol: 3), await cluster.RedisToAsync(0), options);
            foreach (var (commands, expected) in rounds)
            {
                var actual = await ours.RunAsync(commands);
                Assert.True(actual.IsSupersetOf(expected), $"{string.Join("; ", commands)} invalidated {string.Join(' ', actual)}");
            }
        });
    }

    public void Dispose() => _folder.Delete(recursive: true);

    private int Below(int count) => (int)(_random.Next() % (ulong)count);

    private string Pick(string[] choices) => choices[Below(choices.Length)];

    private (bool IsOfTracker, string Text) NextCommand(string caching)
    {
        var isRead = Below(2) == 0;
        var text = string.Join(' ', Pick(isRead ? Reads : Writes).Split(' ').Select(word => word.Replace('#', "abc"[Below(3)])));
        return (isRead || Below(3) == 0, isRead && Below(2) == 0 ? caching + text : text);
    }

    /// <summary>A client that tracks, and a writer, at one server.</summary>
    private sealed class Clients(RedisConnection tracker, RedisConnection writer, string options) : IDisposable
    {
        /// <summary>The <c>CLIENT CACHING</c> that fits the options, with a comma; empty if none does.</summary>
        public string Caching => options switch
        {
            "ON OPTIN" => "CLIENT CACHING YES, ",
            "ON OPTOUT" => "CLIENT CACHING NO, ",
            _ => "",
        };

        /// <summary>
        /// Runs commands, and returns the keys that were invalidated once the server is quiet. All keys are in one slot, so the
        /// invalidation of a last write arrives last.
        /// </summary>
        public async Task<HashSet<string>> RunAsync(List<(bool IsOfTracker, string Text)> commands)
        {
            var seen = await tracker.ExchangeAsync($"CLIENT TRACKING {options}, {(options == "ON OPTIN" ? Caching : "")}GET end");
            foreach (var (isOfTracker, text) in commands)
            {
                seen += $" {await (isOfTracker ? tracker : writer).ExchangeAsync(text)}";
            }

            var invalidations = seen.Split(' ').Where(static word => word.StartsWith('!'));
            var keys = invalidations.Select(static word => word[1..]).ToHashSet(StringComparer.Ordinal);
            Assert.False(keys.Contains("end"), $"The last key was invalidated before its write: {seen}");
            _ = await writer.CallAsync("INCR", "end");
            while (!keys.Remove("end"))
            {
                var words = (await tracker.ReadAsync())!.Split(['>', '*', '[', ']', '$', ' '], StringSplitOptions.RemoveEmptyEntries);
                keys.UnionWith(words.Skip(1));
            }

            // Each round starts afresh, because an extra invalidation ends a registration that Redis would keep.
            _ = await tracker.ExchangeAsync("CLIENT TRACKING OFF");
            _ = await writer.CallAsync("FLUSHDB");
            return keys;
        }

        public void Dispose()
        {
            tracker.Dispose();
            writer.Dispose();
        }
    }
}
