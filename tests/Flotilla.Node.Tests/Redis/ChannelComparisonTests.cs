using Flotilla.Node.Tests.Clusters;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Testing;
using Flotilla.Testing.Servers;

namespace Flotilla.Node.Tests.Redis;

/// <summary>Random commands about channels against the <c>redis-server</c> on the PATH (tests/redis/README.md).</summary>
public sealed class ChannelComparisonTests : IDisposable
{
    private const int CommandsOfSeed = 600;
    private const int Subscribers = 2;

    // Each # becomes a channel.
    private static readonly string[] OfSubscribers =
    [
        "SSUBSCRIBE # #", "SSUBSCRIBE #", "SUNSUBSCRIBE #", "SUNSUBSCRIBE # #", "SSUBSCRIBE", "SUBSCRIBE #", "UNSUBSCRIBE #",
        "PSUBSCRIBE *", "PUNSUBSCRIBE *",
    ];

    private static readonly string[] OfPublisher =
    [
        "SPUBLISH # news", "SPUBLISH #", "PUBLISH # news", "PUBSUB SHARDNUMSUB # #", "PUBSUB SHARDNUMSUB", "PUBSUB SHARDCHANNELS #*",
        "PUBSUB NUMSUB #", "PUBSUB CHANNELS #*", "PUBSUB NUMPAT", "EVAL return(redis.call('spublish',ARGV[1],1)) 0 #",
        "EVAL return(redis.call('publish',ARGV[1],1)) 0 #",
    ];

    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("flotilla-channels-");

    [Theory, Slow]
    [InlineData(2)]
    [InlineData(3)]
    public async Task Replies_and_messages_are_those_of_Redis(int protocol)
    {
        await using var redis = await RealRedis.StartAsync();
        await using var node = await RealNode.StartAsync(_folder, static o => o with { RespDatabase = RedisDatabase.Named("app") });
        using var theirs = await Clients.OpenAsync(redis.Port, protocol);
        using var ours = await Clients.OpenAsync(node.Resp!.Value.Port, protocol);
        var random = new SplitMix64((ulong)protocol);
        var messages = 0;
        for (var i = 0; i < CommandsOfSeed; i++)
        {
            var client = Below(1 + Subscribers);
            var forms = client == 0 ? OfPublisher : OfSubscribers;
            var words = Array.ConvertAll(forms[Below(forms.Length)].Split(' '), word => word.Replace('#', "abc"[Below(3)]));
            var expected = await theirs.RunAsync(client, words);
            Assert.Equal(expected, await ours.RunAsync(client, words));
            messages += expected.Count(static reply => reply.Contains("$smessage", StringComparison.Ordinal));
        }

        Assert.InRange(messages, 10, int.MaxValue);

        int Below(int count) => (int)(random.Next() % (ulong)count);
    }

    public void Dispose() => _folder.Delete(recursive: true);

    /// <summary>A publisher and the subscribers at one server. A last message on a channel of their own ends each step.</summary>
    private sealed class Clients(List<RedisConnection> all) : IDisposable
    {
        public static async Task<Clients> OpenAsync(int port, int protocol)
        {
            List<RedisConnection> all = [await RedisConnection.OpenAsync(port, protocol)];
            while (all.Count <= Subscribers)
            {
                all.Add(await RedisConnection.OpenAsync(port, protocol));
                _ = await all[^1].CallAsync("SSUBSCRIBE", "end");
            }

            return new Clients(all);
        }

        /// <summary>The command, its replies, and the messages that each subscriber gets because of it.</summary>
        public async Task<List<string>> RunAsync(int client, string[] words)
        {
            List<string> seen = [string.Join(' ', words)];
            await all[client].WriteAsync(RedisConnection.Encode(words) + RedisConnection.Encode("PING", "end"));
            await ReadToEndAsync(client, seen);
            _ = await all[0].CallAsync("SPUBLISH", "end", "end");
            for (var subscriber = 1; subscriber <= Subscribers; subscriber++)
            {
                await ReadToEndAsync(subscriber, seen);
            }

            return seen;
        }

        public void Dispose() => all.ForEach(static connection => connection.Dispose());

        private async Task ReadToEndAsync(int client, List<string> seen)
        {
            while (await all[client].ReadAsync() is { } reply && !reply.Contains("$end", StringComparison.Ordinal))
            {
                seen.Add($"{client}: {reply}");
            }
        }
    }
}
