using System.Buffers;
using System.Buffers.Binary;
using System.Text;
using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Redis.Notifications;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.PubSub;

/// <summary><c>PUBSUB</c>. The standalone port queries all nodes; the cluster port reports only this node, as in Redis Cluster.</summary>
/// <remarks>
/// A query is a <see cref="Topic"/> and a list of names. Each name is prefixed with its length. Lengths and counts have four bytes,
/// little-endian. Nodes of different releases exchange these bytes.
/// </remarks>
internal static class PubSubCommand
{
    private enum Topic : byte
    {
        /// <summary>The channels that start with the query's only name. The requesting node matches the pattern.</summary>
        Channels = 1,

        /// <summary>The count of the subscribers of each channel.</summary>
        Counts = 2,

        /// <summary>The list of all patterns, because one that is used at two nodes counts once.</summary>
        Patterns = 3,

        /// <summary>How many times a message on the one channel would be delivered.</summary>
        Reached = 4,

        /// <summary>The setting for keyspace notifications.</summary>
        Notified = 5,
    }

    /// <summary>Executes <c>PUBSUB</c>.</summary>
    public static async ValueTask RunAsync(RedisClient client, RespCommand command)
    {
        var subcommand = Encoding.UTF8.GetString(command[1].Span).ToLowerInvariant();
        var isSharded = subcommand.StartsWith("shard", StringComparison.Ordinal);
        var needsAuthentication = subcommand is "channels" or "numsub" or "numpat" or "shardchannels" or "shardnumsub";
        if (needsAuthentication && client.RefuseIfForbidden($"pubsub {subcommand}", permission: null))
        {
            return;
        }

        await ((subcommand, command.Count) switch
        {
            ("channels" or "shardchannels", 2 or 3) =>
                ListAsync(client, Topic.Channels, command.Count == 3 ? command[2] : "*"u8.ToArray(), isSharded),
            ("numpat", 2) => ListAsync(client, Topic.Patterns, "*"u8.ToArray(), isSharded),
            ("numsub" or "shardnumsub", _) => CountAsync(client, RespArguments.Of(command)[2..], isSharded),
            ("help", 2) => RedisCommand.Help(client, "pubsub", ["channels", "numpat", "numsub", "shardchannels", "shardnumsub"]),
            ("channels" or "shardchannels", _) => client.Fail(
                $"ERR unknown subcommand or wrong number of arguments for '{subcommand.ToUpperInvariant()}'. Try PUBSUB HELP."),
            ("numpat", _) => client.Fail(DataErrors.WrongCount("pubsub|numpat")),
            _ => client.Fail(RedisErrors.UnknownSubcommand("pubsub", command[1])),
        });
    }

    /// <summary>This node's response to a query; empty if it does not understand the query.</summary>
    public static ReadOnlyMemory<byte> Answer(Subscribers subscribers, ReadOnlyMemory<byte> question)
    {
        var topic = (Topic)question.Span[0];
        var names = NamesIn(question[1..]);
        var answer = new ArrayBufferWriter<byte>();
        if (topic == Topic.Counts)
        {
            names.ForEach(name => Write(answer, subscribers.CountOf(name)));
        }
        else if (topic is Topic.Channels or Topic.Patterns && names is [var prefix])
        {
            Write(answer, subscribers.Names(isPattern: topic == Topic.Patterns).Where(name => name.Span.StartsWith(prefix.Span)));
        }
        else if (topic == Topic.Reached && names is [var channel])
        {
            Write(answer, subscribers.CountReached(channel));
        }
        else if (topic == Topic.Notified)
        {
            Write(answer, (int)subscribers.Notified());
        }

        return answer.WrittenMemory;
    }

    /// <summary>How many times a message on a channel would be delivered at all nodes that answer.</summary>
    public static async Task<int> CountReachedAsync(Subscribers? own, IPubSubBroadcast? others, ReadOnlyMemory<byte> channel) =>
        NumbersIn(await RequestAsync(own, others, Topic.Reached, [channel])).Sum();

    /// <summary>Whether all nodes with Redis clients that answer have this setting for keyspace notifications.</summary>
    public static async Task<bool> AllNotifyAsync(RedisClient client, KeyEventKinds kinds) =>
        NumbersIn(await RequestAsync(own: null, client.Served.Broadcast, Topic.Notified, [])).All(setting => setting == (int)kinds);

    private static IEnumerable<int> NumbersIn(List<ReadOnlyMemory<byte>> answers) => answers
        .Where(static answer => answer.Length == sizeof(int)).Select(static answer => BinaryPrimitives.ReadInt32LittleEndian(answer.Span));

    // The name that nodes use internally for a channel. A sharded channel gets a reserved prefix.
    private static ReadOnlyMemory<byte> NameOf(ReadOnlyMemory<byte> channel, bool isSharded) =>
        isSharded ? ChannelNames.OfSharded(channel.Span) : channel;

    private static async ValueTask CountAsync(RedisClient client, ReadOnlyMemory<byte>[] channels, bool isSharded)
    {
        var answers = await RequestAsync(client, Topic.Counts, Array.ConvertAll(channels, channel => NameOf(channel, isSharded)));

        // Each node answers with one count for each channel. Ignore the nodes that have not understood the query.
        _ = answers.RemoveAll(answer => answer.Length != channels.Length * sizeof(int));
        client.Reply.WriteArrayHeader(2 * channels.Length);
        for (var i = 0; i < channels.Length; i++)
        {
            var offset = i * sizeof(int);
            client.Reply.WriteBulkString(channels[i].Span);
            var count = answers.Sum(answer => (long)BinaryPrimitives.ReadInt32LittleEndian(answer.Span[offset..]));
            client.Reply.WriteInteger(UserLimits.Allow(client.State, channels[i]) ? count : 0);
        }
    }

    private static async ValueTask ListAsync(RedisClient client, Topic topic, ReadOnlyMemory<byte> pattern, bool isSharded)
    {
        // The lists may be long, so wait for one of the few turns that limit how many large reads this node runs at once.
        using var turn = await client.Server.Options.Memory.BeginPageAsync();
        if (turn is null)
        {
            client.Reply.WriteError(RedisErrors.Of(ResultCode.Overloaded, RedisErrors.NoMemory));
            return;
        }

        var answers = await RequestAsync(client, topic, [NameOf(Glob.PrefixOf(pattern), isSharded)]);
        var names = answers
            .SelectMany(NamesIn)
            .Where(name => ChannelNames.IsSharded(name.Span) == isSharded)
            .Select(ChannelNames.Shown)
            .Where(name => UserLimits.Allow(client.State, name, isPattern: topic == Topic.Patterns))
            .Where(name => Glob.Matches(pattern.Span, name.Span))
            .DistinctBy(Subscribers.NameOf, StringComparer.Ordinal)
            .ToList();
        if (topic == Topic.Patterns)
        {
            client.Reply.WriteInteger(names.Count);
        }
        else
        {
            client.Reply.WriteArrayHeader(names.Count);
            names.ForEach(name => client.Reply.WriteBulkString(name.Span));
        }
    }

    /// <summary>Queries all nodes for a client of the standalone port, and only this node for a client of the cluster port.</summary>
    private static Task<List<ReadOnlyMemory<byte>>> RequestAsync(RedisClient client, Topic topic, ReadOnlyMemory<byte>[] names) =>
        RequestAsync(client.Server.Subscribers, client.Ends.IsCluster ? null : client.Served.Broadcast, topic, names);

    /// <summary>The responses of this node and the others. Returns on the thread pool, because processing them may be expensive.</summary>
    private static async Task<List<ReadOnlyMemory<byte>>> RequestAsync(
        Subscribers? own, IPubSubBroadcast? others, Topic topic, ReadOnlyMemory<byte>[] names)
    {
        await Task.Yield();
        var question = new ArrayBufferWriter<byte>();
        question.Write([(byte)topic]);
        Write(question, names);
        var answer = own is null ? default : Answer(own, question.WrittenMemory);
        return others is null ? [answer] : [answer, .. await others.RequestAsync(question.WrittenMemory)];
    }

    private static void Write(ArrayBufferWriter<byte> to, int number)
    {
        BinaryPrimitives.WriteInt32LittleEndian(to.GetSpan(sizeof(int)), number);
        to.Advance(sizeof(int));
    }

    private static void Write(ArrayBufferWriter<byte> to, IEnumerable<ReadOnlyMemory<byte>> names)
    {
        foreach (var name in names)
        {
            Write(to, name.Length);
            to.Write(name.Span);
        }
    }

    private static List<ReadOnlyMemory<byte>> NamesIn(ReadOnlyMemory<byte> list)
    {
        List<ReadOnlyMemory<byte>> names = [];
        while (BinaryPrimitives.TryReadUInt32LittleEndian(list.Span, out var length) && length <= list.Length - sizeof(int))
        {
            names.Add(list.Slice(sizeof(int), (int)length));
            list = list[(sizeof(int) + (int)length)..];
        }

        return names;
    }
}
