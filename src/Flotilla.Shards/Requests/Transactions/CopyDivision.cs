using System.Globalization;
using System.Text;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards.Requests.Batches;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Requests.Transactions;

/// <summary>
/// Splits a <c>RENAME</c>, <c>RENAMENX</c> or <c>COPY</c> of a string for a two-phase commit, because the source key and the target key may
/// be in different shards. The commands for one shard are called its <em>share</em>.
/// <para>The source's shard prepares first: it locks the source key and returns the value. The target's shard (share 0, the
/// <em>anchor</em>) then writes that value and decides the commit. So even a source that changes constantly needs no second attempt. If
/// both keys are in one shard, that shard simply runs the client's command.</para>
/// <para>The shares consist of other commands than the client's, such as <c>SET</c> and <c>DEL</c>. So each share ends with a command that
/// replaces their keyspace notifications. The anchor announces the events of both keys, which keeps them in Redis's order.</para>
/// <para>The batch may also have pub/sub messages, which go into the anchor's share. If the command writes nothing, the two-phase commit is
/// aborted, and the messages with it. The result then has only the command's own reply.</para>
/// </summary>
internal sealed class CopyDivision : Division
{
    private readonly DecodedBatch _batch;
    private readonly BatchHead _head;
    private readonly string _name;
    private readonly ReadOnlyMemory<byte> _source;
    private readonly ReadOnlyMemory<byte> _target;
    private readonly OnExistingTarget _onExistingTarget;
    private readonly bool _spansTwoShards;
    private Command _anchorShare;

    public CopyDivision(DecodedBatch batch, Func<ReadOnlyMemory<byte>, int> shareOf)
    {
        _batch = batch;
        var (command, arguments) = batch.Commands.Single(static call => !IsMessage(call.Command));
        _onExistingTarget = command.Name switch
        {
            "copy" => ParseCopyOptions(arguments.AsSpan(3)), // COPY source target [options]
            "rename" => OnExistingTarget.Replace,
            _ => OnExistingTarget.Keep,
        };

        // A shard produces the error message for an invalid option, and does not need the source for that.
        // In that case the target also stands in for the source, so that only one shard takes part.
        _target = arguments[2];
        _source = _onExistingTarget == OnExistingTarget.InvalidOption ? _target : arguments[1];
        _head = batch.Head;
        _name = command.Name;
        _spansTwoShards = shareOf(_target) != shareOf(_source);
        ReadOnlyMemory<byte>[] inOneShard = [arguments[0], _source, .. arguments[2..]];
        _anchorShare = RedisBatch.Of([.. batch.Commands.Select(call => IsMessage(call.Command) ? call.Arguments : inOneShard)], [], _head);
    }

    private enum OnExistingTarget
    {
        Keep,
        Replace,
        InvalidOption,
    }

    public override bool Publishes => _batch.Publishes;

    /// <summary>Whether a batch watches nothing, and has only one of the three commands, apart from pub/sub messages.</summary>
    public static bool Fits(DecodedBatch batch)
    {
        var others = batch.Commands.Where(static call => !IsMessage(call.Command)).Take(2).ToArray();
        return batch.Watched is [] && others is [{ Command.Name: "rename" or "renamenx" or "copy" }];
    }

    public override Command Share(int number)
    {
        if (number == 0)
        {
            return _anchorShare;
        }

        // A rename deletes the source. A copy has the harmless TYPE in that place, so that Prepared always gets the same replies.
        var lastCommand = _name == "copy" ? "TYPE" : "DEL";
        return RedisBatch.Of([OnSource("GET"), OnSource("PEXPIRETIME"), OnSource("PTTL"), OnSource(lastCommand), Announce()], [], _head);
    }

    public override Command ToReserve() => RedisBatch.Of([[Word("TYPE"), _target]], [], _head);

    public override CommandResult? Prepared(int number, in CommandResult result)
    {
        if (RedisBatch.RepliesOf(in result) is not [var value, var expiry, var lifetime, ..])
        {
            return result; // The source's share has not run, so there are no replies.
        }

        if (value.Span[0] == '-')
        {
            // GET has failed, so the source is not a string.
            return Reply($"-{DataErrors.CollectionLeavesSlot}");
        }

        if (value.Span[0] != '$')
        {
            // The source does not exist.
            return Reply(_name == "copy" ? ":0" : "-ERR no such key");
        }

        var text = RedisDivision.BodyOf(value)[..^2]; // without the final CRLF
        var writes = WritesOf(text, RedisDivision.NumberIn(expiry.Span), RedisDivision.NumberIn(lifetime.Span));
        writes.Add(_name == "copy"
            ? Announce(Word("new"), _target, Word("copy_to"), _target)
            : Announce(Word("new"), _target, Word("rename_from"), _source, Word("rename_to"), _target));
        writes.AddRange(_batch.Commands.Where(static call => IsMessage(call.Command)).Select(static call => call.Arguments));

        // If the target must not be overwritten, the share watches it with the version of a missing key. Join turns a mismatch into the
        // reply 0.
        _anchorShare = RedisBatch.Of(writes, _onExistingTarget == OnExistingTarget.Replace ? [] : [(_target, Version.None)], _head);
        return null;
    }

    public override CommandResult Join(in CommandResult decided) => (_spansTwoShards, decided.Code) switch
    {
        (true, ResultCode.Ok) when decided.ReasonOfBatch is not Reason.NotRun => RepliesOfCommit(in decided),
        (true, ResultCode.VersionMismatch) => Reply(":0"),
        _ => decided,
    };

    // While clocks are being corrected, the wall times of two shards may differ by days. So the target takes the source's expiry time only
    // if that leaves the same lifetime, within a tolerance of ShardTime.StepMs. Otherwise it takes the nearest time that does.
    private List<ReadOnlyMemory<byte>[]> WritesOf(ReadOnlyMemory<byte> value, long expiresAtMs, long lifetimeMs)
    {
        if (expiresAtMs <= 0)
        {
            return [[Word("SET"), _target, value]]; // The source does not expire.
        }

        // A lifetime within the tolerance can't be shortened by it, and a huge one could overflow. Both keep their exact expiry time.
        if (lifetimeMs <= ShardTime.StepMs || expiresAtMs > long.MaxValue / 2)
        {
            return [[Word("SET"), _target, value, Word("PXAT"), Number(expiresAtMs)]];
        }

        // Sets the shortest acceptable lifetime, raises it to the source's expiry time (GT), and caps it at the longest acceptable one
        // (LT).
        return
        [
            [Word("SET"), _target, value, Word("PX"), Number(lifetimeMs - ShardTime.StepMs)],
            [Word("PEXPIREAT"), _target, Number(expiresAtMs), Word("GT")],
            [Word("PEXPIRE"), _target, Number(lifetimeMs + ShardTime.StepMs), Word("LT")],
        ];
    }

    // The command that replaces the notifications of a share by these pairs of event and key.
    private static ReadOnlyMemory<byte>[] Announce(params ReadOnlyMemory<byte>[] events) => [Word(DataCommands.AnnounceName), .. events];

    private ReadOnlyMemory<byte>[] OnSource(string command) => [Word(command), _source];

    // One reply for each command of the client's batch. A RENAME replies as the anchor's SET does, and replicas reply 0 to a message.
    private CommandResult RepliesOfCommit(in CommandResult decided)
    {
        var ownReply = _name == "rename" ? RedisBatch.RepliesOf(in decided)[0].Span : ":1\r\n"u8;
        var replies = new EncodedWriter();
        foreach (var (command, _) in _batch.Commands)
        {
            replies.Bytes(IsMessage(command) ? ":0\r\n"u8 : ownReply);
        }

        return decided with { Value = replies.Written };
    }

    private static bool IsMessage(DataCommand command) => ReferenceEquals(command, DataCommand.Publish);

    private static byte[] Number(long number) => Word(number.ToString(CultureInfo.InvariantCulture));

    // The only valid options are REPLACE and DB 0.
    private static OnExistingTarget ParseCopyOptions(ReadOnlySpan<ReadOnlyMemory<byte>> options)
    {
        var replaces = false;
        for (var at = 0; at < options.Length; at++)
        {
            if (Ascii.EqualsIgnoreCase(options[at].Span, "replace"))
            {
                replaces = true;
            }
            else if (Ascii.EqualsIgnoreCase(options[at].Span, "db") && at + 1 < options.Length && options[at + 1].Span is [(byte)'0'])
            {
                at++; // Skips the number of the database.
            }
            else
            {
                return OnExistingTarget.InvalidOption;
            }
        }

        return replaces ? OnExistingTarget.Replace : OnExistingTarget.Keep;
    }

    private static byte[] Word(string text) => Encoding.ASCII.GetBytes(text);

    private static CommandResult Reply(string line)
    {
        var replies = new EncodedWriter();
        replies.Bytes(Word($"{line}\r\n"));
        return new CommandResult(ResultCode.Ok, default, replies.Written);
    }
}
