using System.Globalization;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Shards.Requests.Transactions;

/// <summary>
/// Splits a Redis transaction by shard. Each command goes to the shard of its keys, or is split as its <see cref="Joining"/> allows. Only
/// the transaction's own gateway can retry it, so the replies of the prepared shares are kept in this object.
/// </summary>
internal sealed class RedisDivision : Division
{
    private static readonly ReadOnlyMemory<byte> Exists = "EXISTS"u8.ToArray();

    private readonly DecodedBatch _batch;
    private readonly ReadOnlyMemory<byte> _anchor;
    private readonly Func<ReadOnlyMemory<byte>, int> _shareOf;
    private readonly Dictionary<int, List<ReadOnlyMemory<byte>[]>> _commands = []; // by share
    private readonly Dictionary<int, Queue<ReadOnlyMemory<byte>>> _replies = []; // by share
    private readonly List<int[]> _places = []; // for each command, the share of each key
    private int _replyBytes;

    public RedisDivision(DecodedBatch batch, ReadOnlyMemory<byte> anchor, Func<ReadOnlyMemory<byte>, int> shareOf)
    {
        (_batch, _anchor, _shareOf) = (batch, anchor, shareOf);
        _ = CommandsOf(shareOf(anchor));
        foreach (var (command, given) in batch.Commands)
        {
            var arguments = command.Joining == Joining.Ok ? FaultOf(given) ?? given : given;
            int[] places = [.. command.KeysOf(arguments).Select(shareOf).DefaultIfEmpty(0)];
            _places.Add(places);
            foreach (var share in places.Distinct())
            {
                CommandsOf(share).Add(
                    IsSplit(places) ? [.. arguments.Where((_, at) => at == 0 || places[(at - 1) / command.KeyStep] == share)] : arguments);
            }
        }

        // A shard whose keys are only watched still needs a command to run.
        foreach (var (key, _) in batch.Watched.Where(watched => CommandsOf(shareOf(watched.Key)).Count == 0))
        {
            CommandsOf(shareOf(key)).Add([Exists, key]);
        }
    }

    /// <summary>Whether a batch may have keys of several slots: it names them all, and no data go from one slot to another.</summary>
    public static bool Allows(DecodedBatch batch) =>
        batch.Head is { Form: BatchForm.Transaction, Prefix.IsEmpty: true, HasScripts: false } && !batch.ReadsByPattern
        && (CopyDivision.Fits(batch)
            || batch.Commands.All(static one =>
                one.Command.Joining != Joining.None || !HaveSeveralSlots(one.Command.KeysOf(one.Arguments))));

    public override Command Share(int number)
    {
        var share = RedisBatch.Of(_commands[number], [.. _batch.Watched.Where(watched => _shareOf(watched.Key) == number)], _batch.Head);
        return number == 0 ? share with { Key = _anchor } : share;
    }

    public override CommandResult? Prepared(int number, in CommandResult result)
    {
        _replies[number] = new(RedisBatch.RepliesOf(in result));
        _replyBytes += result.Value.Length;
        var space = _batch.Head.ReplyBytes;
        return result.Code != ResultCode.Ok || result.ReasonOfBatch is Reason.NotRun ? result
            : _replyBytes > RedisBatch.MaxResultBytes ? ExceededLimit.Refusal(ExceededLimit.RepliesTooMuch)
            : _replyBytes > space && space < RedisBatch.MaxReplyBytes ? CommandResult.Of(new Reason.NotRun(NotRunCause.NoSpaceForReply))
            : null;
    }

    public override CommandResult Join(in CommandResult decided)
    {
        if (decided.Code != ResultCode.Ok || decided.ReasonOfBatch is Reason.NotRun || _replies.Count == 0)
        {
            return decided;
        }

        _replies[0] = new(RedisBatch.RepliesOf(in decided));
        var joined = new EncodedWriter(_replyBytes + decided.Value.Length);
        foreach (var (i, places) in _places.Index())
        {
            joined.Bytes((IsSplit(places) ? Join(_batch.Commands[i].Command.Joining, places) : _replies[places[0]].Dequeue()).Span);
        }

        return decided with { Value = joined.Written };
    }

    /// <summary>The number in the first line of a reply.</summary>
    internal static long NumberIn(ReadOnlySpan<byte> reply) =>
        long.Parse(reply[1..reply.IndexOf((byte)'\r')], CultureInfo.InvariantCulture);

    /// <summary>The bytes after the first line of a reply.</summary>
    internal static ReadOnlyMemory<byte> BodyOf(ReadOnlyMemory<byte> reply) => reply[(reply.Span.IndexOf((byte)'\n') + 1)..];

    private static bool IsSplit(int[] places) => places.ContainsAnyExcept(places[0]);

    // An invalid MSET writes no key. Returns an MSET of a single key that fails with the same error; null if the MSET is valid.
    private static ReadOnlyMemory<byte>[]? FaultOf(ReadOnlyMemory<byte>[] arguments) =>
        arguments.Length % 2 == 0 ? [.. arguments[..3], arguments[1]]
        : arguments[1..].Chunk(2).FirstOrDefault(static pair => RecordTypes.Of(pair[1].Span) != RecordType.String) is { } marked
            ? [arguments[0], .. marked]
            : null;

    private List<ReadOnlyMemory<byte>[]> CommandsOf(int share) => _commands.TryGetValue(share, out var some) ? some : _commands[share] = [];

    private ReadOnlyMemory<byte> Join(Joining joining, int[] places)
    {
        var replies = places.Distinct().ToDictionary(static share => share, share => _replies[share].Dequeue());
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
                joined.Array(places.Length);
                var values = replies.ToDictionary(static one => one.Key, static one => BodyOf(one.Value));
                foreach (var share in places)
                {
                    var left = values[share];
                    values[share] = BodyOf(left)[(left.Span[0] == '$' ? (int)NumberIn(left.Span) + 2 : 0)..];
                    joined.Whole(left.Span[..^values[share].Length]);
                }

                break;
            default:
                joined.Ok();
                break;
        }

        return joined.Last;
    }
}
