using System.Globalization;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Shards.Requests.Transactions;

/// <summary>
/// Splits a Redis transaction whose keys are in several shards for a two-phase commit, and merges the shards' replies into the reply that a
/// single Redis server would give.
/// <para>The commands for one shard are called its <em>share</em>, and shares are numbered. Share 0 belongs to the <em>anchor</em>, the
/// shard that runs last and stores the commit decision. Most commands go whole into one share. A command such as <c>MGET</c>, <c>MSET</c>
/// or <c>DEL</c> is split by key, and its <see cref="Joining"/> says how the partial replies are merged.</para>
/// <para>The replies of the prepared shares are kept only in this object. That is enough, because only the gateway that started a Redis
/// transaction can retry it.</para>
/// </summary>
internal sealed class RedisDivision : Division
{
    private static readonly ReadOnlyMemory<byte> Exists = "EXISTS"u8.ToArray();

    private readonly DecodedBatch _batch;
    private readonly Command _request;
    private readonly Func<ReadOnlyMemory<byte>, int> _shareOf;
    private readonly Dictionary<int, List<ReadOnlyMemory<byte>[]>> _commands = []; // by share
    private readonly Dictionary<int, Queue<(ReadOnlyMemory<byte> Reply, int Found)>> _replies = []; // by share
    private readonly List<int[]> _keySharesByCommand = []; // for each command, the share of each key
    private int _replyBytes;

    public RedisDivision(in Command request, DecodedBatch batch, Func<ReadOnlyMemory<byte>, int> shareOf)
    {
        _batch = batch;
        _request = request;
        _shareOf = shareOf;

        // Shards are numbered in the order in which shareOf first sees them, so this call makes the anchor's share number 0.
        _commands[shareOf(request.Key)] = [];
        foreach (var (command, given) in batch.Commands)
        {
            var isMset = command.Joining == Joining.Ok;
            var arguments = isMset ? ReduceIfInvalidMset(given) : given;

            // A command without keys goes to share 0.
            var keys = command.KeysAmong(arguments);
            var keyShares = new int[Math.Max(1, keys.Count)];
            for (var i = 0; i < keys.Count; i++)
            {
                keyShares[i] = shareOf(arguments[keys[i]]);
            }

            _keySharesByCommand.Add(keyShares);
            if (!IsSplit(keyShares))
            {
                CommandsOf(keyShares[0]).Add(arguments);
                continue;
            }

            foreach (var share in keyShares.Distinct())
            {
                CommandsOf(share).Add(ArgumentsFor(share, arguments, keyShares, command.KeyStep));
            }
        }

        // A shard whose keys are only watched still needs a command to run.
        foreach (var (key, _) in batch.Watched)
        {
            var commands = CommandsOf(shareOf(key));
            if (commands.Count == 0)
            {
                commands.Add([Exists, key]);
            }
        }
    }

    public override bool Publishes => _batch.Publishes;

    // The replies to a pipeline also say how many records each command has found.
    private bool IsPipeline => _batch.Head.Form == BatchForm.Pipeline;

    /// <summary>
    /// Whether a batch may have keys of several slots. It must name all its keys in advance, and each command must either stay within one
    /// slot or be one that can be split by key. A single <c>RENAME</c> or <c>COPY</c> is allowed too (<see cref="CopyDivision"/>).
    /// </summary>
    public static bool Allows(DecodedBatch batch)
    {
        var isTransaction = batch.Head.Form is BatchForm.Transaction or BatchForm.Pipeline;
        if (!isTransaction || batch.Head is not { Prefix.IsEmpty: true, HasScripts: false } || batch.ReadsByPattern)
        {
            return false;
        }

        return CopyDivision.Fits(batch) || batch.Commands.All(static call => CanDivide(call.Command, call.Arguments));
    }

    public override Command Share(int number)
    {
        if (_commands.Count == 1)
        {
            return _request;
        }

        var share = RedisBatch.Of(_commands[number], [.. _batch.Watched.Where(watched => _shareOf(watched.Key) == number)], _batch.Head);
        return number == 0 ? share with { Key = _request.Key } : share;
    }

    public override CommandResult? Prepared(int number, in CommandResult result)
    {
        _replies[number] = RepliesOf(in result);
        _replyBytes += result.Value.Length;
        if (result.Code != ResultCode.Ok || result.ReasonOfBatch is Reason.NotRun)
        {
            return result;
        }

        if (_replyBytes > RedisBatch.MaxResultBytes)
        {
            return ExceededLimit.Refusal(ExceededLimit.RepliesTooMuch);
        }

        var allowedBytes = _batch.Head.ReplyBytes;
        if (_replyBytes > allowedBytes && allowedBytes < RedisBatch.MaxReplyBytes)
        {
            return CommandResult.Of(new Reason.NotRun(NotRunCause.NoSpaceForReply));
        }

        return null;
    }

    public override CommandResult Join(in CommandResult decided)
    {
        if (decided.Code != ResultCode.Ok || decided.ReasonOfBatch is Reason.NotRun || _replies.Count == 0)
        {
            return decided;
        }

        _replies[0] = RepliesOf(in decided);
        var joined = new EncodedWriter(_replyBytes + decided.Value.Length);
        foreach (var (i, keyShares) in _keySharesByCommand.Index())
        {
            var (reply, found) = IsSplit(keyShares)
                ? TakeSplitReply(_batch.Commands[i].Command.Joining, keyShares)
                : _replies[keyShares[0]].Dequeue();
            joined.Bytes(reply.Span);
            if (IsPipeline)
            {
                joined.Varint((ulong)found);
            }
        }

        return decided with { Value = joined.Written };
    }

    /// <summary>The number in the first line of a reply.</summary>
    internal static long NumberIn(ReadOnlySpan<byte> reply) =>
        long.Parse(reply[1..reply.IndexOf((byte)'\r')], CultureInfo.InvariantCulture);

    /// <summary>The bytes after the first line of a reply.</summary>
    internal static ReadOnlyMemory<byte> BodyOf(ReadOnlyMemory<byte> reply) => reply[(reply.Span.IndexOf((byte)'\n') + 1)..];

    private static bool CanDivide(DataCommand command, ReadOnlyMemory<byte>[] arguments) =>
        command.Joining != Joining.None || command.KeysAmong(arguments).Count < 2 || !HaveSeveralSlots(command.KeysOf(arguments));

    private static bool IsSplit(int[] keyShares) => keyShares.ContainsAnyExcept(keyShares[0]);

    // The command's name, and the arguments that belong to the keys of one share. Each key has keyStep arguments, including itself.
    private static ReadOnlyMemory<byte>[] ArgumentsFor(int share, ReadOnlyMemory<byte>[] arguments, int[] keyShares, int keyStep) =>
        [.. arguments.Where((_, at) => at == 0 || keyShares[(at - 1) / keyStep] == share)];

    // An invalid MSET must write no key, so it must not be split: the shards with valid arguments would write their keys.
    // So it is replaced by an MSET of a single key that fails with the same error. A valid MSET is returned unchanged.
    private static ReadOnlyMemory<byte>[] ReduceIfInvalidMset(ReadOnlyMemory<byte>[] arguments)
    {
        var lacksLastValue = arguments.Length % 2 == 0;
        if (lacksLastValue)
        {
            return [.. arguments[..3], arguments[1]]; // MSET key value key
        }

        // A string value must not look like a record of another type.
        var invalidPair = arguments[1..].Chunk(2).FirstOrDefault(static pair => RecordTypes.Of(pair[1].Span) != RecordType.String);
        return invalidPair is null ? arguments : [arguments[0], .. invalidPair];
    }

    // Skips the first element of an MGET reply, which is either a bulk string or a null of one line.
    private static ReadOnlyMemory<byte> SkipValue(ReadOnlyMemory<byte> values)
    {
        const int LineEndBytes = 2;
        var isBulkString = values.Span[0] == '$';
        var bodyBytes = isBulkString ? (int)NumberIn(values.Span) + LineEndBytes : 0;
        return BodyOf(values)[bodyBytes..];
    }

    private List<ReadOnlyMemory<byte>[]> CommandsOf(int share)
    {
        if (!_commands.TryGetValue(share, out var commands))
        {
            commands = [];
            _commands[share] = commands;
        }

        return commands;
    }

    private Queue<(ReadOnlyMemory<byte> Reply, int Found)> RepliesOf(in CommandResult result)
    {
        if (!IsPipeline)
        {
            return new(RedisBatch.RepliesOf(in result).Select(static reply => (reply, 0)));
        }

        var replies = new Queue<(ReadOnlyMemory<byte>, int)>();
        var rest = result.Code == ResultCode.Ok ? result.Value : default;
        while (RedisBatch.TryTakeReply(ref rest, out var reply, out var found))
        {
            replies.Enqueue((reply, found));
        }

        return replies;
    }

    // Takes the next reply of each share of a split command.
    private (ReadOnlyMemory<byte> Reply, int Found) TakeSplitReply(Joining joining, int[] keyShares)
    {
        var taken = keyShares.Distinct().ToDictionary(static share => share, share => _replies[share].Dequeue());
        var replies = taken.ToDictionary(static one => one.Key, static one => one.Value.Reply);
        return (MergeReplies(joining, keyShares, replies), taken.Values.Sum(static one => one.Found));
    }

    // Merges the replies of the shares to a split command. If a reply is an error, that error is returned.
    private static ReadOnlyMemory<byte> MergeReplies(Joining joining, int[] keyShares, Dictionary<int, ReadOnlyMemory<byte>> replies)
    {
        var joined = new ReplyWriter();
        joined.Begin(int.MaxValue);
        if (replies.Values.FirstOrDefault(static reply => reply.Span[0] == '-') is { IsEmpty: false } error)
        {
            return error;
        }

        switch (joining)
        {
            case Joining.Sum:
                joined.Number(replies.Values.Sum(static reply => NumberIn(reply.Span)));
                break;
            case Joining.Values:
                // The values of an MGET must be in the order of its keys. So for each key, take the next value of that key's share.
                joined.Array(keyShares.Length);
                var unreadByShare = replies.ToDictionary(static one => one.Key, static one => BodyOf(one.Value));
                foreach (var share in keyShares)
                {
                    var unread = unreadByShare[share];
                    var afterValue = SkipValue(unread);
                    var valueBytes = unread.Length - afterValue.Length;
                    joined.Whole(unread.Span[..valueBytes]);
                    unreadByShare[share] = afterValue;
                }

                break;
            default:
                joined.Ok();
                break;
        }

        return joined.Last;
    }
}
