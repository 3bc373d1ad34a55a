using Flotilla.Redis;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <content>Maps the keys of the client's commands to records and slots.</content>
internal sealed partial class RedisClient
{
    /// <summary>The key prefix of the records in the selected database.</summary>
    public ReadOnlyMemory<byte> Prefix => Database?.Prefix ?? default;

    /// <summary>Whether the client's transactions may have keys in several slots.</summary>
    public bool SpansSlots => !Ends.IsCluster && Database is null && Served.Probes is not null;

    /// <summary>The error for keys of several slots.</summary>
    public string CrossSlot => Ends.IsCluster ? RedisErrors.CrossSlot : RedisErrors.CrossSlot + RedisErrors.CrossSlotRemedy;

    /// <summary>The error for a command that no replica would take.</summary>
    public string SizeRefusal => $"ERR a key has 1 to {_server.Options.MaxKeyBytes} bytes, a value up to {_server.Options.MaxValueBytes}, "
        + $"a command up to {RedisBatch.MaxBytes}, and a script or transaction up to {LargeBatch.MaxBytes}; nothing was written";

    /// <summary>The head for a batch of this client's commands.</summary>
    public BatchHead HeadOf(BatchForm form, int replyBytes = RedisBatch.MaxReplyBytes) => new(form, Prefix, replyBytes, Protocol == 2);

    /// <summary>The slot of a command's keys; null if they have several.</summary>
    public Slot? SlotOf(CommandSpec entry, RespCommand command)
    {
        if (Database is { } database)
        {
            return database.Slot;
        }

        var keys = entry.KeysIn(command);
        var slot = Slot.Of((keys.Count == 0 ? RedisBatch.NoKey : command[keys[0]]).Span);
        for (var i = 1; i < keys.Count; i++)
        {
            if (Slot.Of(command[keys[i]].Span) != slot)
            {
                return null;
            }
        }

        return slot;
    }

    /// <inheritdoc cref="Node.IShardProbes.LevelOf"/>
    public int LevelOf(Slot slot) => Served.Probes?.LevelOf(slot) ?? 0;

    /// <summary>Whether all keys of a command are valid, and all other arguments could be strings.</summary>
    public bool HasUsualSizes(in QueuedCommand command)
    {
        var (options, prefix, count) = (_server.Options, Prefix.Length, command.Count);
        var longestKey = command.Data.MayAdd ? options.MaxKeyBytes : ReplicaOptions.LongestKeyBytes;
        for (var (keys, i) = (command.Positions, 1); i < count; i++)
        {
            var argument = command[i];
            if (keys.Contains(i)
                ? prefix + argument.Length == 0 || prefix + argument.Length > longestKey
                    || (prefix == 0 && Data.HiddenRange.Contains(argument.Span))
                : argument.Length > options.MaxValueBytes || RecordTypes.Of(argument.Span) != RecordType.String)
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>Whether the client certainly has permission for a command. If not, the gateway decides, and writes the audit log.</summary>
    public bool HasPermissions(in QueuedCommand command)
    {
        var (authorizer, caller, data) = (Served.Authorizer, Caller, command.Data);
        if (authorizer is null || authorizer.HasPermission(caller, data.IsWrite, Prefix.Span))
        {
            return true;
        }

        for (var (keys, i) = (command.Positions, 0); i < keys.Count; i++)
        {
            if (!authorizer.HasPermission(caller, data.IsWrite, RedisDatabase.KeyOf(Prefix, command[keys[i]]).Span))
            {
                return false;
            }
        }

        return command.Positions.Count > 0 && data.FindPrefixes is null;
    }
}
