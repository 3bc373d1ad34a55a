using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Registers;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.Drivers.Epochs;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Epochs;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Epochs.Stories;

/// <summary>Prints entries and answers in the transcripts of register epochs.</summary>
internal static class EpochText
{
    /// <summary>An entry, or null if a transcript omits it.</summary>
    public static string? Of(in Entry entry)
    {
        if (entry.Kind == EntryKind.Configuration)
        {
            return $"members {string.Join(' ', ConfigurationCodec.Decode(entry.Payload.Span)!.Members)}";
        }

        if (entry.Kind != EntryKind.Command)
        {
            return null;
        }

        if (EpochStepCodec.IsStep(entry.Payload.Span))
        {
            return EpochStepCodec.Decode(entry.Payload).Step switch
            {
                EpochStep.Open s => $"Open {Lower(s.Kind)} {string.Join(' ', s.Voters)}",
                EpochStep.Seal s => $"Seal {s.Epoch}{(s.Next is { } next ? $", next {Lower(next)}" : "")}",
                EpochStep.Reopen s => $"Reopen {s.Epoch}",
                EpochStep.Merge s => $"Merge {s.Epoch} [{string.Join(", ", s.Items.Select(Of))}]"
                    + $"{(s.IsLast ? " last" : "")}{(s.Lost.Count == 0 ? "" : $", without {string.Join(' ', s.Lost)}")}",
                var other => other.ToString(),
            };
        }

        if (ShardLogCodec.IsStep(entry.Payload.Span))
        {
            return ShardLogCodec.Decode(entry.Payload).Step switch
            {
                ShardLogEntry.SetMode s => $"SetMode {Lower(s.Mode)}",
                var other => other.GetType().Name,
            };
        }

        var commands = new List<Command>();
        _ = CommandCodec.Decode(entry.Payload, commands);
        return commands.Count == 0
            ? null
            : string.Join(", ", commands.Select(static c => c.NamesKey ? $"{c.Kind} {Text(c.Key)}" : $"{c.Kind}"));
    }

    public static string Of(CommandResult result) =>
        $"{result.Code}{(result.Reason is Reason.Unclear ? " as" : result.Value.IsEmpty ? "" : $" {Text(result.Value)}")}{(
            result.Version.IsNone ? "" : $" @{Of(result.Version)}")}";

    public static string Of(ScanPage page) =>
        $"{page.Code}{string.Concat(page.Records.Select(static r => $" {Text(r.Key)}={Text(r.Value)}"))}{(page.More ? " …" : "")}";

    /// <summary>Versions of register epochs have odd mode epochs, and end in the voter and the process that issued them.</summary>
    public static string Of(Data.Version version) =>
        $"{version.SlotEpoch}.{version.ModeEpoch}.{version.Counter}."
            + $"{(version.ModeEpoch % 2 == 1 ? $"v{version.Sub >> 48}b{version.Sub & 0xFFFFFFFFFFFF}" : "log")}";

    public static string Of(EpochStatus status) =>
        $"{Lower(status.Mode)} "
            + $"{Lower(status.Phase)}{(status.Epoch == RegisterEpoch.None ? "" : $" {status.Epoch}")}{(
                status.Missing.Count == 0 ? "" : $" missing {string.Join(' ', status.Missing)}")}{(
                status.Keys == 0 ? "" : $" overlay={status.Keys}")}";

    public static string Lower<T>(T value)
        where T : struct, Enum => value.ToString().ToLowerInvariant();

    private static string Of(Item item) =>
        $"{Text(item.Key)}{(item.IsGone ? " gone" : "=" + Text(item.Value))} @{Of(item.Stamp.Version)}{(item.Stamp.Expired ? "!" : "")}";
}
