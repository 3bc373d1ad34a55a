using System.Buffers;
using System.Buffers.Binary;
using System.Text;
using Flotilla.Redis;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <summary>
/// <c>PUBSUB</c>. The port that looks like a single Redis asks all nodes; the cluster port speaks of this node, as in a Redis Cluster.
/// </summary>
/// <remarks>
/// A question is a <see cref="Topic"/> and a list of names. Names in a list begin with their length. Lengths and counts have four bytes,
/// little-endian. Nodes of different releases exchange these bytes.
/// </remarks>
internal static class PubSubCommand
{
    private enum Topic : byte
    {
        /// <summary>The list of the channels that begin with the one name. The node that asks matches the pattern.</summary>
        Channels = 1,

        /// <summary>The count of the subscribers of each channel.</summary>
        Counts = 2,

        /// <summary>The list of all patterns, because one that is used at two nodes counts once.</summary>
        Patterns = 3,
    }

    /// <summary>Carries out the command.</summary>
    public static async ValueTask RunAsync(RedisClient client, RespCommand command)
    {
        var subcommand = Encoding.UTF8.GetString(command[1].Span).ToLowerInvariant();
        await ((subcommand, command.Count) switch
        {
            ("channels" or "numsub" or "numpat", _) when ConnectionCommands.Refuses(client, $"pubsub {subcommand}", right: null) => default,
            ("channels", 2 or 3) => ListAsync(client, Topic.Channels, command.Count == 3 ? command[2] : "*"u8.ToArray()),
            ("numpat", 2) => ListAsync(client, Topic.Patterns, "*"u8.ToArray()),
            ("numsub", _) => CountAsync(client, [.. Enumerable.Range(2, command.Count - 2).Select(i => command[i])]),
            ("channels", _) => client.Fail("ERR unknown subcommand or wrong number of arguments for 'CHANNELS'. Try PUBSUB HELP."),
            ("numpat", _) => client.Fail(DataErrors.WrongCount("pubsub|numpat")),
            _ => client.Fail(RedisErrors.UnknownSubcommand("pubsub", command[1])),
        });
    }

    /// <summary>What one node says to a question. Nothing if it does not understand it.</summary>
    public static ReadOnlyMemory<byte> Answer(Subscribers subscribers, ReadOnlyMemory<byte> question)
    {
        var (topic, names, answer) = ((Topic)question.Span[0], NamesIn(question[1..]), new ArrayBufferWriter<byte>());
        if (topic == Topic.Counts)
        {
            names.ForEach(name => Write(answer, subscribers.CountOf(name)));
        }
        else if (topic is Topic.Channels or Topic.Patterns && names is [var prefix])
        {
            Write(answer, subscribers.Names(isPattern: topic == Topic.Patterns).Where(name => name.Span.StartsWith(prefix.Span)));
        }

        return answer.WrittenMemory;
    }

    private static async ValueTask CountAsync(RedisClient client, ReadOnlyMemory<byte>[] channels)
    {
        var answers = await AskAsync(client, Topic.Counts, channels);
        _ = answers.RemoveAll(answer => answer.Length != channels.Length * sizeof(int));
        client.Reply.WriteArrayHeader(2 * channels.Length);
        for (var i = 0; i < channels.Length; i++)
        {
            var at = i * sizeof(int);
            client.Reply.WriteBulkString(channels[i].Span);
            var count = answers.Sum(answer => (long)BinaryPrimitives.ReadInt32LittleEndian(answer.Span[at..]));
            client.Reply.WriteInteger(UserLimits.Allow(client, channels[i]) ? count : 0);
        }
    }

    private static async ValueTask ListAsync(RedisClient client, Topic topic, ReadOnlyMemory<byte> pattern)
    {
        // The lists may be long, so only some are fetched at once.
        using var turn = await client.Server.Options.Memory.BeginPageAsync();
        if (turn is null)
        {
            client.Reply.WriteError(RedisErrors.Of(ResultCode.Overloaded, RedisErrors.NoMemory));
            return;
        }

        var names = (await AskAsync(client, topic, [Glob.PrefixOf(pattern)])).SelectMany(NamesIn)
            .Where(name => UserLimits.Allow(client, name, isPattern: topic == Topic.Patterns))
            .Where(name => Glob.Matches(pattern.Span, name.Span)).DistinctBy(Subscribers.NameOf, StringComparer.Ordinal).ToList();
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

    /// <summary>The answers of the nodes that count for this client. Returns on the thread pool: they may be much work.</summary>
    private static async Task<List<ReadOnlyMemory<byte>>> AskAsync(RedisClient client, Topic topic, ReadOnlyMemory<byte>[] names)
    {
        await Task.Yield();
        var question = new ArrayBufferWriter<byte>();
        question.Write([(byte)topic]);
        Write(question, names);
        var own = Answer(client.Server.Subscribers, question.WrittenMemory);
        return client is { Ends.IsCluster: false, Served.Broadcast: { } all }
            ? [own, .. await all.AskAsync(question.WrittenMemory)]
            : [own];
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
