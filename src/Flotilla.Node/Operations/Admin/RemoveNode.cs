using System.Collections.Concurrent;
using Flotilla.Node.Access;
using Flotilla.Node.Cluster;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>The command <c>remove-node</c>: sends <see cref="RemoveMember"/> to the leaders of the shards.</summary>
/// <remarks>
/// The removal runs in rounds over all shards. The first round only begins it, because moving a replica takes long, and all shards must
/// learn soon that the node is leaving. Until the node has left all shards, one that lacks a replica may add it again. So the removal is
/// done only after a round that finds nothing to remove.
/// </remarks>
internal sealed class RemoveNode(ClusterState cluster, AdminClient client, ShardFanOut shards, RemovalPreview preview, UserChanges document)
{
    private static readonly TimeSpan DocumentTimeout = TimeSpan.FromSeconds(3);

    /// <inheritdoc cref="IClusterChanges.RemoveNodeAsync"/>
    public async Task<ChangeAnswer> RunAsync(NodeId node, ShardChoice choice, TimeSpan timeout, Incarnation directory, bool atOnce)
    {
        if (preview.RefusalIfUnknown(node) is { } unknown)
        {
            return unknown;
        }

        var warnings = preview.WarningsFor(node, choice, atOnce);
        var request = new RemoveMember(node, directory, atOnce);
        var answer = await RunRoundsAsync(request, choice with { HostedOnly = false }, timeout);
        var isFromWholeCluster = choice.Only is null && directory.IsNone;
        if (answer.Code == ChangeCode.Done && isFromWholeCluster && MayGetReplicasAgain(node))
        {
            // This request makes the shards record the node as removed.
            answer = await shards.FollowAsync(ShardChoice.All, timeout, request with { Directory = cluster.DirectoryOf(node) });
        }

        // A removal at once either revokes the certificates for good, or comes from a rolled-back node that is about to join again.
        if (isFromWholeCluster && !atOnce && cluster.ChecksPermissions && cluster.Level >= FormatLevel.RemovalEndsAccess)
        {
            answer = await EndAccessAsync(node, answer);
        }

        return answer with { Warnings = warnings };
    }

    /// <summary>
    /// Makes all processes refuse the node's certificates once it is in no shard. A removal that is under way is recorded too, because the
    /// shards finish it even if the operator stops waiting.
    /// </summary>
    private async Task<ChangeAnswer> EndAccessAsync(NodeId node, ChangeAnswer removal)
    {
        var needsRecord = removal.Code == ChangeCode.Done || (removal.Code == ChangeCode.UnderWay && !cluster.HasRemovalOf(node));
        if (!needsRecord)
        {
            return removal;
        }

        var recorded = await document.NoteRemovalAsync(node.Value, DocumentTimeout);
        if (recorded.Code == ChangeCode.Done || removal.Code == ChangeCode.UnderWay)
        {
            return removal;
        }

        return recorded with
        {
            Shards = removal.Shards,
            Detail = $"{node} has left all shards, but its certificates may still be accepted: {recorded.Detail} Repeat the command.",
        };
    }

    /// <summary>Placement gives replicas to every node with a zone that no shard has recorded as removed.</summary>
    private bool MayGetReplicasAgain(NodeId node) =>
        cluster.ZoneOf(node) is not null
        && !cluster.Table.Shards.Any(route => route.Members.Contains(node) || route.Members.Removed.Any(member => member.Id == node));

    private async Task<ChangeAnswer> RunRoundsAsync(RemoveMember request, ShardChoice choice, TimeSpan timeout)
    {
        var deadline = NodeClock.After(timeout);
        var timeLeft = timeout;
        Incarnation[] foundEarlier = [];
        while (true)
        {
            var round = new Round(foundEarlier);
            var answer = await shards.RunAsync(choice, timeLeft, (route, end) => RemoveFromShardAsync(route, request, round, end));
            timeLeft = TimeSpan.FromMilliseconds(Math.Max(0, deadline.MsSince(NodeClock.Now)));
            var needsAnotherRound = answer.Code switch
            {
                ChangeCode.Done => !round.Found.IsEmpty && choice.Only is null,
                ChangeCode.UnderWay => round.IsFirst && timeLeft > TimeSpan.Zero,
                _ => false,
            };
            if (!needsAnotherRound)
            {
                return answer;
            }

            foundEarlier = [.. foundEarlier, .. round.Found];
        }
    }

    private async Task<AdminReply> RemoveFromShardAsync(ShardRoute route, RemoveMember request, Round round, Instant deadline)
    {
        // The request names the data directory. If the node is added with a new directory meanwhile, that one stays.
        var node = request.Node;
        var inspected = await client.FollowAsync(route, new InspectMember(node), deadline);
        if (inspected is not InspectionReply { IsMember: true, Directory: var directory })
        {
            return inspected with { Detail = inspected.Detail ?? $"{node} is not a member" };
        }

        if (round.IsNewDirectory(directory))
        {
            return new AdminReply(ChangeCode.Done, $"{node} is a member again, with another data directory");
        }

        if (directory.IsNone && !round.IsFirst)
        {
            directory = round.FoundEarlier[0]; // While the removal is being committed, the leader no longer knows the directory.
        }

        round.Found.Enqueue(directory);
        if (!request.Directory.IsNone && request.Directory != directory)
        {
            return new AdminReply(ChangeCode.MembershipIsTaken, $"{node} is a member with another data directory");
        }

        var removal = request with { Directory = directory };
        return await (round.IsFirst ? client.BeginAsync(route, removal, deadline) : client.FollowAsync(route, removal, deadline));
    }

    /// <summary>One pass over the shards.</summary>
    /// <param name="FoundEarlier">The node's data directories that earlier rounds have found as members.</param>
    private sealed record Round(Incarnation[] FoundEarlier)
    {
        /// <summary>The node's data directories that this round has found as members.</summary>
        public ConcurrentQueue<Incarnation> Found { get; } = new();

        public bool IsFirst => FoundEarlier.Length == 0;

        /// <summary>Whether the node has joined with this data directory after the removal began.</summary>
        public bool IsNewDirectory(Incarnation directory) =>
            !IsFirst && !directory.IsNone && !FoundEarlier.Any(earlier => earlier.IsNone || earlier == directory);
    }
}
