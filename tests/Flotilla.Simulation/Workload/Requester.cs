using Flotilla.Calls;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Simulation.Nodes;
using Flotilla.Topology;

namespace Flotilla.Simulation.Workload;

/// <summary>
/// Sends one request to one replica. The node may be down, and the answer may be lost. Every request that arrives must be
/// answered by its deadline.
/// </summary>
internal sealed class Requester(World world, Workload workload, Chance chance)
{
    /// <summary>The time that a replica gets for a request, in milliseconds.</summary>
    public const int DeadlineMs = 1500;

    // Allows for clocks that are ten per cent slow, and for late steps. Nodes that were stopped are exempt.
    private const long SlackUs = 700_000;
    private int _questions;

    /// <summary>No answer comes after this time, in microseconds.</summary>
    public const long LongestUs = (DeadlineMs * 1000) + SlackUs;

    /// <summary>Sends a request.</summary>
    /// <param name="who">The client's name in the transcript.</param>
    /// <param name="what">The request's text in the transcript.</param>
    /// <param name="shard">The shard.</param>
    /// <param name="node">The node.</param>
    /// <param name="request">The request.</param>
    /// <param name="isHere">The gateway is a part of this node, so no answer is lost while the process runs.</param>
    /// <param name="answer">Called with the answer, at most once. Also called with null when no answer can come any more, perhaps
    /// after an answer.</param>
    public void Request(
        string who, string what, ShardId shard, SimulatedNode node, ReplicaRequest request, bool isHere, Action<Outcome?> answer)
    {
        var label = $"{who}.{++_questions}";
        world.Scheduler.After(chance.Exponential(isHere ? 10 : 150), () => Arrive(label, what, shard, node, request, isHere, answer));
    }

    /// <summary>Requests a page of a scan.</summary>
    /// <param name="who">The client's name in the transcript.</param>
    /// <param name="shard">The shard.</param>
    /// <param name="node">The node.</param>
    /// <param name="request">The bounds of the page.</param>
    /// <param name="answer">As with <see cref="Request"/>.</param>
    public void Scan(string who, ShardId shard, SimulatedNode node, ScanRequest request, Action<ScanPage?> answer)
    {
        var label = $"{who}.{++_questions}";
        world.Scheduler.After(chance.Exponential(150), () =>
        {
            if (Enter(label, "scan", shard, node) is not { } question)
            {
                answer(null);
                return;
            }

            var (hosted, id, _) = question;
            var served = world.Reads.Arrived(hosted);
            hosted.Scans.Add(id, page =>
            {
                if (page.Code == ResultCode.Ok)
                {
                    served();
                }

                Leave(
                    question,
                    shard,
                    page.Code,
                    world.Transcript.On ? $"{label} {page.Code} {page.Records.Count} records of {page.Slots.Count} slots" : "");
                world.Scheduler.After(chance.Exponential(150), () => answer(page));
            });
            node.Post(
                hosted,
                (replica, clock) => replica.Admission.Scan(new RequestId(id), request, stale: false, clock.Now.PlusMs(DeadlineMs), clock));
            world.Scheduler.After(LongestUs, () => GiveUp(question, () => answer(null)));
        });
    }

    /// <summary>A request arrives at its replica. Returns null if there is none.</summary>
    private Question? Enter(string label, string what, ShardId shard, SimulatedNode node)
    {
        if (!node.Up || World.ReplicaOn(node, shard) is not { } hosted)
        {
            workload.Forget(shard, node);
            return null;
        }

        var id = workload.NextRequest();
        if (world.Transcript.On)
        {
            world.Say(hosted, $"<- {label} {what}");
        }

        return new Question(hosted, id, node.Boot);
    }

    /// <summary>An answer leaves its replica.</summary>
    private void Leave(Question question, ShardId shard, ResultCode code, string text)
    {
        workload.Learn(shard, question.Hosted.Replica.Raft.Leader, code);
        if (world.Transcript.On)
        {
            world.Say(question.Hosted, $"-> {text}");
        }
    }

    private void Arrive(
        string label, string what, ShardId shard, SimulatedNode node, ReplicaRequest request, bool isHere, Action<Outcome?> answer)
    {
        if (Enter(label, what, shard, node) is not { } question)
        {
            // The connection was refused, or the replica was removed: certainly nothing was proposed.
            answer(Outcome.Of(ResultCode.NoQuorum, null));
            return;
        }

        var (hosted, id, _) = question;
        var served = request.IsWrite || request.Stale
            ? null
            : world.Reads.Arrived(hosted) + world.Moves?.Arrived(hosted, Slot.Of(request.Command.Key.Span));
        hosted.Requests.Add(id, result =>
        {
            if (result.Code is ResultCode.Ok or ResultCode.NotFound)
            {
                served?.Invoke();
            }

            if (request.IsWrite)
            {
                world.Held?.Acknowledged(hosted, request.Command, in result);
                world.Merged?.Acknowledged(hosted.Genesis, request.Command, in result);
            }

            if (result.Code == ResultCode.ReplicaUnavailable)
            {
                world.Count("replica unavailable");
            }

            Leave(
                question,
                shard,
                result.Code,
                world.Transcript.On ? $"{label} {result.Code} {result.Version} {Keys.Short(Keys.Text(result.Value))}" : "");
            if (isHere || workload.Stopping || !world.AnswersGetLost || !chance.Hit(world.Options.Noise / 2))
            {
                var outcome = new Outcome(result, null, hosted.Replica.Raft.Leader, null) { Mode = hosted.Replica.Ownership.Mode };
                world.Scheduler.After(chance.Exponential(isHere ? 10 : 150), () => answer(outcome));
            }
        });
        node.Post(hosted, (replica, clock) =>
        {
            var deadline = clock.Now.PlusMs(DeadlineMs);
            if (request.IsWrite)
            {
                replica.Admission.Execute(new RequestId(id), request.Command, deadline, clock);
            }
            else
            {
                replica.Admission.Get(new RequestId(id), request.Command.Key, request.Stale, deadline, clock);
            }
        });
        world.Scheduler.After(LongestUs, () => GiveUp(question, () => answer(null)));
    }

    private void GiveUp(Question question, Action answer)
    {
        var (hosted, id, boot) = question;
        var node = hosted.Node;
        if (node.Up
            && node.Boot == boot
            && (hosted.Requests.ContainsKey(id) || hosted.Scans.ContainsKey(id))
            && node.DisturbedAtUs < world.Scheduler.NowUs - LongestUs)
        {
            throw new SimulationException($"{hosted.Name} left request {id} without an answer beyond its deadline (hazard 7)");
        }

        answer();
    }

    /// <summary>A request that has arrived at a replica.</summary>
    private readonly record struct Question(HostedReplica Hosted, ulong Id, int Boot);
}
