using System.Globalization;
using System.Text;
using Flotilla.Primitives;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Requests;

/// <summary>
/// Several commands that take effect together or not at all. etcd calls this a transaction.
/// <see cref="Command.Atomic"/> makes a batch; this class reads its commands and its results.
/// </summary>
/// <remarks>
/// <para>Each command sees the effects of those before it. The batch fails at the first command whose condition does not
/// hold, or that is not valid for its record. Then nothing is written. A delete that finds no record is no failure.</para>
/// <para>All records that a batch writes in one slot get one version.</para>
/// <code>
/// commands = command …   as a log entry has them (CommandCodec), to the end
/// results  = result …    one for each command, to the end, if all was done
/// result   = 0: written, under the batch's version   1: done, without a version (a delete, a check)   2: nothing was there
///          | 3  number:zigzag varint: the record's new number
///          | 4  version  result: with several slots, this is the batch's version from here on
/// index    = varint      of the command that failed, from 0
/// </code>
/// </remarks>
public static class AtomicBatch
{
    /// <summary>The most commands of one batch.</summary>
    public const int MaxCommands = 1000;

    /// <summary>The maximum total size of a batch's keys and values, in bytes.</summary>
    public const int MaxBytes = 1 << 20;

    /// <summary>The longest result of a batch, in bytes.</summary>
    internal const int MaxResultBytes = MaxCommands * (1 + Encoded.MaxVarintBytes);

    /// <summary>The longest result of a batch whose keys are in several slots, in bytes.</summary>
    internal const int MaxResultBytesWithVersions = MaxResultBytes + (MaxCommands * (1 + (3 * Encoded.MaxVarintBytes)));

    /// <summary>An encoded size above what the other limits allow, so a larger batch can be rejected before it is decoded.</summary>
    internal const int MaxEncodedBytes = MaxBytes + (MaxCommands * 64);

    private const byte Written = 0;
    private const byte Done = 1;
    private const byte NotFound = 2;
    private const byte Number = 3;
    private const byte OtherVersion = 4;

    /// <summary>The result of each command, in order. Empty unless the batch took effect.</summary>
    /// <param name="result">The result of the batch.</param>
    public static CommandResult[] ResultsOf(in CommandResult result)
    {
        if (result.Code != ResultCode.Ok)
        {
            return [];
        }

        var results = new List<CommandResult>();
        var version = result.Version;
        var reader = new EncodedReader<MalformedPayloadException>(result.Value);
        while (reader.Remaining > 0)
        {
            var kind = reader.Byte();
            if (kind == OtherVersion)
            {
                version = reader.Version();
                kind = reader.Byte();
            }

            results.Add(kind switch
            {
                Written => new CommandResult(ResultCode.Ok, version, default),
                Done => CommandResult.Of(ResultCode.Ok),
                NotFound => CommandResult.Of(ResultCode.NotFound),
                Number => new CommandResult(ResultCode.Ok, version, TextOf(Encoded.UnZigZag(reader.Varint(ulong.MaxValue)))),
                _ => throw new MalformedPayloadException($"there is no result of kind {kind}", reader.At - 1),
            });
        }

        return [.. results];
    }

    /// <summary>
    /// The index of the command that failed the batch, from 0. The code is then <see cref="ResultCode.VersionMismatch"/>, with
    /// the record's version, or <see cref="ResultCode.BadRequest"/>. Null if the batch took effect or was refused as a whole.
    /// </summary>
    /// <param name="result">The result of the batch.</param>
    public static int? FailedAt(in CommandResult result) =>
        result.Code is ResultCode.VersionMismatch or ResultCode.BadRequest && !result.Value.IsEmpty
            ? new EncodedReader<MalformedPayloadException>(result.Value).Int32(0, MaxCommands - 1)
            : null;

    /// <summary>The commands of a batch, in their order. They share its memory.</summary>
    /// <exception cref="MalformedPayloadException">The batch holds something that is not allowed in one.</exception>
    public static List<Command> CommandsOf(in Command batch)
    {
        var commands = new List<Command>();
        CommandCodec.DecodeInner(batch.Value, commands);
        return commands;
    }

    /// <summary>
    /// Appends the result of a command that did not fail. <paramref name="version"/> is the version that a reader of the results so far
    /// would assume. If this result has another one, that version is written first and replaces it.
    /// </summary>
    internal static void Write(EncodedWriter to, in CommandResult result, ref Version version)
    {
        if (!result.Version.IsNone && result.Version != version)
        {
            version = result.Version;
            to.Byte(OtherVersion);
            to.Version(version);
        }

        if (IntegerText.TryParse(result.Value.Span, out var number))
        {
            to.Byte(Number);
            to.Varint(Encoded.ZigZag(number));
        }
        else if (result.Code == ResultCode.NotFound)
        {
            to.Byte(NotFound);
        }
        else
        {
            to.Byte(result.Version.IsNone ? Done : Written);
        }
    }

    /// <summary>The result of a batch that failed at the command at this index.</summary>
    internal static CommandResult Failed(in CommandResult result, int index)
    {
        var value = new byte[Encoded.VarintSize((uint)index)];
        _ = Encoded.WriteVarint(value, 0, (uint)index);
        return result with { Value = value };
    }

    private static byte[] TextOf(long number) => Encoding.ASCII.GetBytes(number.ToString(CultureInfo.InvariantCulture));
}
