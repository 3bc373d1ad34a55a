using Flotilla.Node.Cluster;
using Flotilla.Raft;
using Flotilla.Topology.Access;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>
/// The document of users and permissions, for any process. Reads come from gossip, and changes go to the leader of the shard that keeps the
/// document. Once its age is being measured, this task also asks that leader each second whether the version is still the newest.
/// </summary>
/// <param name="cluster">The cluster as this process knows it.</param>
/// <param name="client">Sends requests to the leader.</param>
internal sealed class ClusterAccess(ClusterState cluster, AdminClient client)
    : PeriodicTask("the check for changes of users"), IAccess
{
    private const double PeriodMs = 1000;
    private const double FirstPollMs = 5;
    private const double MaxPollMs = 200;
    private const long NeverConfirmed = long.MinValue;

    private readonly TaskCompletionSource _ageIsWanted = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private long _confirmedUs = NeverConfirmed; // When the last successful confirmation began.

    /// <inheritdoc/>
    public AccessState State => cluster.Access.State;

    /// <inheritdoc/>
    public IReadOnlyList<NodeId> Silent =>
        [.. cluster.Table.Shards.SelectMany(static route => route.Voters).Distinct().Where(node => !cluster.IsAlive(node)).Order()];

    /// <inheritdoc/>
    public double AgeMs
    {
        get
        {
            var confirmedUs = Volatile.Read(ref _confirmedUs);
            return confirmedUs == NeverConfirmed ? double.PositiveInfinity : NodeClock.Now.MsSince(new Instant(confirmedUs));
        }
    }

    /// <inheritdoc/>
    public bool IsMember(string node) => cluster.Table.Shards.Any(route => route.Members.Contains(new NodeId(node)));

    /// <inheritdoc/>
    public void MeasureAge() => _ageIsWanted.TrySetResult();

    /// <inheritdoc/>
    public async Task<ChangeAnswer> ReplaceAsync(ulong version, ReadOnlyMemory<byte> change, TimeSpan timeout)
    {
        if (change.Length > AccessPages.MaxChangeBytes)
        {
            return new ChangeAnswer(
                ChangeCode.Refused, [],
                $"A change of users and permissions takes {change.Length} bytes, but the limit is {AccessPages.MaxChangeBytes}: "
                    + "split it up.");
        }

        var deadline = NodeClock.After(timeout);
        if (!await WaitForVersionAsync(version, Instant.Min(deadline, NodeClock.Now.PlusMs(PeriodMs))))
        {
            return Outdated(State.Version, version);
        }

        var request = new SetAccess(version, change);
        var mayBeWritten = false;
        var reply = await Polling.UntilAsync(() => CallKeeperAsync(request), IsFinal, deadline, new PollInterval(FirstPollMs, MaxPollMs));
        switch (reply.Code)
        {
            case ChangeCode.Done:
                return await WaitForVersionAsync(AccessPages.VersionAfter(version, change), deadline)
                    ? new ChangeAnswer(ChangeCode.Done, [], null)
                    : new ChangeAnswer(ChangeCode.UnderWay, [], "The change is committed, and this process has not heard of it yet.");
            case ChangeCode.UnderWay when IsOvertaken(reply) && mayBeWritten:
                return new ChangeAnswer(
                    ChangeCode.UnderWay, [],
                    $"The users and permissions were changed again, up to version {VersionIn(reply)}: "
                        + "read them to see whether this change was among those.");
            case ChangeCode.UnderWay when IsOvertaken(reply):
            case ChangeCode.Refused:
                // Another change came first. Wait for it to arrive here, so that the caller's retry is based on it.
                await WaitForVersionAsync(VersionIn(reply), deadline);
                return Outdated(VersionIn(reply), version);
            case ChangeCode.UnderWay or ChangeCode.NotLeader or ChangeCode.NotReady when mayBeWritten:
                return new ChangeAnswer(ChangeCode.UnderWay, [], "The shard that keeps the users has not confirmed the change in time.");
            default:
                return new ChangeAnswer(reply.Code, [], reply.Detail);
        }

        // The document is already past this change, and the leader can't tell whether the change was among those that it applied.
        bool IsOvertaken(AdminReply reply) => reply.Code == ChangeCode.UnderWay && VersionIn(reply) > version;

        bool IsFinal(AdminReply reply)
        {
            if (IsOvertaken(reply) || reply.Code is not (ChangeCode.UnderWay or ChangeCode.NotLeader or ChangeCode.NotReady))
            {
                return true;
            }

            mayBeWritten |= request.MayHaveBegun(reply);
            return false;
        }
    }

    /// <inheritdoc/>
    protected override async ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        await _ageIsWanted.Task.Until(stop);
        var began = NodeClock.Now;
        if (!await ConfirmAsync(began.PlusMs(PeriodMs)))
        {
            return TimeSpan.FromMilliseconds(MaxPollMs);
        }

        Volatile.Write(ref _confirmedUs, began.Microseconds);
        return TimeSpan.FromMilliseconds(Math.Max(0, PeriodMs - NodeClock.Now.MsSince(began)));
    }

    private static ChangeAnswer Outdated(ulong present, ulong version) => new(
        ChangeCode.Refused, [],
        $"The users and permissions have version {present}, and the change was made from version {version}: read them again, and repeat "
            + "the change.");

    /// <summary>Whether the version here was the newest one when this was called.</summary>
    public async Task<bool> ConfirmAsync(Instant deadline)
    {
        var reply = await CallKeeperAsync(new ConfirmAccess());
        if (reply.Code != ChangeCode.Done)
        {
            return false;
        }

        if (VersionIn(reply) == 0)
        {
            cluster.Access.LearnOfNone();
        }

        return await WaitForVersionAsync(VersionIn(reply), deadline);
    }

    private static ulong VersionIn(AdminReply reply) => (reply as AccessReply)?.Version ?? 0;

    private async Task<AdminReply> CallKeeperAsync(AccessRequest request) =>
        cluster.Access.Keeper is { } keeper
            && cluster.Table.Shards.FirstOrDefault(route => route.Group.Value == keeper.Key.Group) is { } route
            ? await client.CallLeaderAsync(route, request)
            : new AdminReply(ChangeCode.NotReady, "This process has not learned yet which shard keeps the users and permissions.");

    /// <summary>Waits until this process has heard of a version of the document. False if the deadline passes first.</summary>
    private async Task<bool> WaitForVersionAsync(ulong version, Instant deadline)
    {
        for (var state = State; state.Version < version; state = State)
        {
            var leftMs = deadline.MsSince(NodeClock.Now);
            if (leftMs <= 0)
            {
                return false;
            }

            await Machine.Current.Delay(TimeSpan.FromMilliseconds(leftMs), state.Superseded).Quietly();
        }

        return true;
    }
}
