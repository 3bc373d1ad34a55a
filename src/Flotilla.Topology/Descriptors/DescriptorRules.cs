using Flotilla.Topology.Access;

namespace Flotilla.Topology.Descriptors;

/// <summary>
/// Validates a <see cref="ShardDescriptor"/>, the state that a shard's leader publishes by gossip. The same rules apply before a descriptor
/// is encoded and after it is decoded. Each method returns the first broken rule as text for a message, or null if there is none.
/// </summary>
internal static class DescriptorRules
{
    public static string? RefusalOf(ShardDescriptor descriptor) =>
        CheckShard(descriptor)
        ?? CheckMembers(descriptor)
        ?? CheckEpochVoters(descriptor)
        ?? CheckFormats(descriptor)
        ?? CheckRemovedMembers(descriptor)
        ?? CheckSlotsAndMoves(descriptor);

    private static string? CheckShard(ShardDescriptor descriptor)
    {
        if (!IsShardNumber(descriptor.Key.Shard))
        {
            return "there is no such shard";
        }

        if (descriptor.Key.Group == 0)
        {
            return "it has no group";
        }

        if (!Enum.IsDefined(descriptor.State))
        {
            return "its state is unknown";
        }

        if (!Enum.IsDefined(descriptor.Mode))
        {
            return "its mode is unknown";
        }

        return null;
    }

    private static string? CheckMembers(ShardDescriptor descriptor)
    {
        if (descriptor.Voters.Length + descriptor.Learners.Length > DescriptorCodec.MaxMembers)
        {
            return $"it has more than {DescriptorCodec.MaxMembers} members";
        }

        var voters = descriptor.Voters.Select(member => member.Node).ToArray();
        var learners = descriptor.Learners.Select(member => member.Node).ToArray();
        if (!IsOrdered(voters) || !IsOrdered(learners))
        {
            return "its members are out of order";
        }

        if (voters.Intersect(learners, StringComparer.Ordinal).Any())
        {
            return "a member both votes and learns";
        }

        if (!IsOrdered(descriptor.InSync) || descriptor.InSync.Except(voters, StringComparer.Ordinal).Any())
        {
            return "who is in sync does not vote";
        }

        return null;
    }

    // A register epoch is a period in which the shard runs in a leaderless mode. At all other times, EpochVoters is empty.
    private static string? CheckEpochVoters(ShardDescriptor descriptor)
    {
        if (descriptor.EpochVoters.Length > DescriptorCodec.MaxMembers || !IsOrdered(descriptor.EpochVoters))
        {
            return "the voters of its register epoch are too many, or out of order";
        }

        if (descriptor.State == ShardState.Retired && !descriptor.EpochVoters.IsEmpty)
        {
            return "it is retired and open in a register mode";
        }

        return null;
    }

    private static string? CheckFormats(ShardDescriptor descriptor)
    {
        if (descriptor.FormatLevel is < 1 or > byte.MaxValue)
        {
            return "its format level is out of range";
        }

        if (descriptor.RingVersion is < Ring.First or > byte.MaxValue)
        {
            return "the version of its ring is out of range";
        }

        // At the earlier format levels, all users and permissions are in page 0, which travels inside the descriptor.
        var hasOnlyPageZero = descriptor.FormatLevel < DescriptorCodec.AccessPagesLevel;
        var maxPages = hasOnlyPageZero ? 1 : AccessPages.Count;
        if (descriptor.AccessVersions.Length > maxPages)
        {
            return "its users have too many pages";
        }

        if (hasOnlyPageZero && descriptor.Access[0]?.Content.Length > DescriptorCodec.MaxAccess)
        {
            return "its document of users is too long";
        }

        return null;
    }

    private static string? CheckRemovedMembers(ShardDescriptor descriptor)
    {
        if (descriptor.Former.Length > DescriptorCodec.MaxFormer)
        {
            return $"it remembers more than {DescriptorCodec.MaxFormer} removed members";
        }

        if (descriptor.Former.Any(member => member.Incarnation == 0))
        {
            return "a removed member has no incarnation";
        }

        return null;
    }

    private static string? CheckSlotsAndMoves(ShardDescriptor descriptor)
    {
        if (descriptor.State == ShardState.Retired && descriptor.Slots.Count > 0)
        {
            return "it is retired and owns slots";
        }

        if (descriptor.Outgoing.Length > DescriptorCodec.MaxMoves || descriptor.Incoming.Length > DescriptorCodec.MaxMoves)
        {
            return $"it tells more than {DescriptorCodec.MaxMoves} moves";
        }

        if (!descriptor.Outgoing.Concat(descriptor.Incoming).All(IsValidMove))
        {
            return "a move makes no sense";
        }

        return null;
    }

    private static bool IsValidMove(MoveProgress move) => IsShardNumber(move.Other.Shard) && move.Slots is >= 0 and <= Slot.Count;

    private static bool IsShardNumber(ShardId shard) => shard.Value is >= 1 and <= DescriptorCodec.MaxShard;

    /// <summary>Whether the names are in ascending order, and none is empty or repeated.</summary>
    private static bool IsOrdered(IEnumerable<string> names)
    {
        var previous = "";
        foreach (var name in names)
        {
            if (string.CompareOrdinal(previous, name) >= 0)
            {
                return false;
            }

            previous = name;
        }

        return true;
    }
}
