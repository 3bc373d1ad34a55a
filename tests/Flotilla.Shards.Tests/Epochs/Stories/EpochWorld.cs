using System.Globalization;
using System.Text;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards.Drivers.Epochs;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Records;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Epochs.Stories;

/// <summary>
/// All replicas of one shard under virtual time. A story says what clients, operators and faults do.
/// scenarios/README.md lists the commands.
/// </summary>
internal sealed class EpochWorld
{
    private static readonly ReplicaOptions Options = new()
    {
        Registers = new RegisterOptions { MaxOverlayKeys = 20, MaxItems = 3, MaxMergeItems = 3 },
        Moves = new MoveOptions { TimeoutMs = 300, RetryMs = 100, SlowRetryMs = 100 },
        HealAfterMs = 0,
    };

    private readonly StringBuilder _out = new();
    private readonly Dictionary<RequestId, string> _names = [];
    private readonly Dictionary<string, (RequestId Id, Command Command)> _requested = [with(StringComparer.Ordinal)];
    private readonly Dictionary<NodeId, string> _phases = [];
    private Fleet _fleet = null!;
    private ulong _read;
    private int _calls;

    public string Run(string command)
    {
        _out.Clear();
        var words = command.Split(' ', StringSplitOptions.RemoveEmptyEntries);
        Do(words[0], words[1..]);
        return _out.ToString();
    }

    private void Do(string verb, string[] words)
    {
        switch (verb)
        {
            case "shard":
                var options = words.Contains("short")
                    ? Options with { Raft = Options.Raft with { LogTailBytes = 0, MaxLagBytes = 0 } }
                    : Options;
                _fleet = Fleet.Led(
                    int.Parse(words[0], CultureInfo.InvariantCulture), options,
                    Mode(words[1]),
                    Option(words, "spares=") is { } spares ? int.Parse(spares, CultureInfo.InvariantCulture) : 0);
                _fleet.Flushed = Note;
                Array.ForEach(_fleet.Nodes, n => Note(n, null));
                break;
            case "put" or "del" or "incr" or "again" or "get" or "scan" or "keys":
                Request(verb, words);
                break;
            case "run":
                _fleet.Run(double.Parse(words[0], CultureInfo.InvariantCulture));
                break;
            case "until":
                _fleet.Until(() => words[0] == "led"
                    ? Leads() is not null
                    : Of(words[0]).Replica is { } r
                        && EpochText.Of(r.Registers.Epoch).Contains(string.Join(' ', words[1..]), StringComparison.Ordinal));
                break;
            case "ask" or "switch":
                Switch(verb == "switch", Mode(words[0]), words.Contains("force"));
                break;
            case "partition" or "heal" or "kill" or "start" or "wipe" or "hang" or "resume" or "checkpoint" or "snapshot":
                Array.ForEach(words, word => Strike(verb, Of(word)));
                break;
            case "link": // one direction: link n1 n2 partition, link n1 n2 whole
                _ = words[2] == "partition"
                    ? _fleet.PartitionLinks.Add((Of(words[0]).Id, Of(words[1]).Id))
                    : _fleet.PartitionLinks.Remove((Of(words[0]).Id, Of(words[1]).Id));
                break;
            case "add" or "remove":
                Members(verb, Of(words[0]));
                break;
            case "begin":
                var slot = Slot.Of(B(words[0]));
                Print($"asked {_fleet.Leader.Replica!.Moves.Propose(new ShardLogEntry.Begin(
                    _fleet.Genesis.Group, new ShardId(2), new GroupId(99),
                    SlotEpochs.Of(SlotSet.Of([slot]), _fleet.Leader.Replica!.Ownership.Slots[slot])))}");
                _fleet.Step(_fleet.Leader);
                break;
            case "gone":
                _fleet.Leader.Replica!.Moves.TargetIsGone(new GroupId(99));
                _fleet.Step(_fleet.Leader);
                break;
            case "wish":
                _fleet.Leader.Replica!.Registers.WishForLog();
                _fleet.Step(_fleet.Leader);
                break;
            case "renew":
                _fleet.Leader.Replica!.Registers.RenewEpoch(new RegisterEpoch(ulong.Parse(words[0], CultureInfo.InvariantCulture)));
                _fleet.Step(_fleet.Leader);
                break;
            case "full" or "space":
                Of(words[0]).Replica!.HasNoSpace = verb == "full";
                break;
            case "backup":
                Print(Of(words[0]).Replica!.Backups.TakeBackup() is { } image ? $"as of {image.LastApplied}" : "not now");
                _fleet.Step(Of(words[0]));
                break;
            case "show":
                Array.ForEach(_fleet.Nodes, Show);
                break;
            default:
                throw new InvalidOperationException($"There is no command '{verb}'.");
        }
    }

    private static ShardMode Mode(string word) => Enum.Parse<ShardMode>(word, ignoreCase: true);

    private static string? Option(string[] words, string name) =>
        words.FirstOrDefault(w => w.StartsWith(name, StringComparison.Ordinal))?[name.Length..];

    private FleetNode Of(string word) => word == "leader" ? Leads()! : _fleet.Nodes.Single(n => n.Id.Value == word);

    private FleetNode? Leads() =>
        _fleet.Nodes.Where(n => n.Replica is { Raft.AcceptsProposals: true }).MaxBy(n => n.Replica!.Raft.Term.Value);

    private void Print(string line) => _out.Append(line).Append('\n');

    private void Request(string verb, string[] words)
    {
        var node = Of(words[0]);
        var name = $"c{++_calls}";
        var deadline = Option(words, "for=") is { } ms ? double.Parse(ms, CultureInfo.InvariantCulture) : 5000;
        var command = verb switch
        {
            "put" =>
                Command.Put(B(words[1]), B(words[2]), Option(words, "ttl=") is { } ttl ? long.Parse(ttl, CultureInfo.InvariantCulture) : 0),
            "del" => Command.Delete(B(words[1])),
            "incr" => Command.Increment(B(words[1]), 1),
            "again" => Again(words[1]),
            _ => default,
        };
        if (words.Contains("session"))
        {
            command = command.In(new SessionId(new LogIndex(1), 0), 0);
        }

        if (Option(words, "under=")?.Split('.').Select(w => ulong.Parse(w, CultureInfo.InvariantCulture)).ToArray() is { } parts)
        {
            command = command with
            {
                WriteIdentity = new WriteIdentity.ByRegister(
                    new Registers.RegisterName(new Data.Version((uint)parts[0], (uint)parts[1], parts[2], 1), 0)),
            };
        }

        var id = verb switch
        {
            "get" => _fleet.Get(node, words[1], words.Contains("stale"), deadline),
            "scan" => _fleet.Scan(node, ScanOf(words.Length > 1 ? words[1] : "")),
            "keys" => _fleet.Scan(node, ScanOf() with { Keys = [.. words[1..].Select(w => (ReadOnlyMemory<byte>)B(w))] }),
            _ => _fleet.Execute(node, command, deadline),
        };
        _names[id] = name;
        _requested[name] = (id, command);
        Print($"{name}: {verb} {string.Join(' ', words)}");
        if (_fleet.Answers.TryGetValue(id, out var result))
        {
            Print($"{name} {EpochText.Of(result)}");
        }
        else if (_fleet.Pages.TryGetValue(id, out var page))
        {
            Print($"{name} {EpochText.Of(page)}");
        }
    }

    private Command Again(string name)
    {
        var (id, command) = _requested[name];
        return command with { WriteIdentity = new WriteIdentity.SameWrite(((Reason.Unclear)_fleet.Answers[id].Reason!).Name) };
    }

    // Asks the present leader until the switch is done, as a server does.
    private void Switch(bool untilDone, ShardMode mode, bool force)
    {
        SwitchOutcome? reported = null;
        for (var i = 0; i < 100; i++)
        {
            if (Leads() is { } leader)
            {
                var outcome = leader.Replica!.Registers.SwitchMode(mode, force, _fleet.Clock(leader));
                _fleet.Step(leader);
                if (reported is null || outcome.State != reported.State || !outcome.Missing.SequenceEqual(reported.Missing))
                {
                    Print($"{leader.Id} says {EpochText.Lower(outcome.State)}{(
                        outcome.Missing.Count == 0 ? "" : $", without {string.Join(' ', outcome.Missing)}")}");
                }

                reported = outcome;
                if (outcome.State == SwitchState.Done)
                {
                    return;
                }
            }

            if (!untilDone)
            {
                return;
            }

            _fleet.Run(50);
        }
    }

    private void Strike(string verb, FleetNode node)
    {
        switch (verb)
        {
            case "partition":
                Fleet.Isolate(node);
                break;
            case "heal":
                Fleet.Rejoin(node);
                break;
            case "kill":
                Fleet.Kill(node);
                _phases.Remove(node.Id);
                break;
            case "start":
                _fleet.Start(node);
                break;
            case "wipe":
                node.Wipe();
                break;
            case "hang" or "resume":
                node.DiskHangs = verb == "hang";
                break;
            case "checkpoint":
                node.Registers.Keep(node.Replica!.Registers.TakeRegisterCheckpoint());
                break;
            default:
                node.Replica!.Saves.RequestCheckpoint();
                _fleet.Step(node);
                break;
        }
    }

    private void Members(string verb, FleetNode node)
    {
        var leader = Leads()!;
        var outcome = verb == "add"
            ? leader.Replica!.AddMember(node.Id, node.Incarnation, "", _fleet.Clock(leader))
            : leader.Replica!.RemoveMember(node.Id, _fleet.Clock(leader));
        Print($"{leader.Id} says {outcome}");
        _fleet.Step(leader);
    }

    // Prints what is new: applied entries, the epoch as each node sees it, and answers.
    private void Note(FleetNode node, ReplicaOutput? output)
    {
        for (; _read < node.Replica!.LastApplied.Value; _read++)
        {
            var entries = new List<Entry>();
            if (node.Replica.Raft.Log.TryRead(new LogIndex(_read + 1), new LogIndex(_read + 1), 1 << 20, entries)
                && EpochText.Of(entries[0]) is { } text)
            {
                Print($"  {_read + 1}: {text}");
            }
        }

        var phase = EpochText.Of(node.Replica.Registers.Epoch with { Keys = 0, Missing = [] });
        if (_phases.GetValueOrDefault(node.Id) != phase)
        {
            _phases[node.Id] = phase;
            Print($"  {node.Id} {phase}");
        }

        foreach (var (id, result) in output?.Replies ?? [])
        {
            if (_names.TryGetValue(id, out var name))
            {
                Print($"{name} {EpochText.Of(result)}");
            }
        }

        foreach (var (id, page) in output?.Pages ?? [])
        {
            if (_names.TryGetValue(id, out var name))
            {
                Print($"{name} {EpochText.Of(page)}");
            }
        }
    }

    private void Show(FleetNode node)
    {
        if (node.Replica is not { } replica)
        {
            Print($"{node.Id} is down");
            return;
        }

        var records = new List<string>();
        EmptyRange? empty = null;
        var page = ScanPages.Read((ChecksummedStore)replica.Records, SlotSet.All, replica.LogTimeMs, holds: null, ScanOf(), ref empty);
        foreach (var record in page!.Records)
        {
            records.Add($"{Text(record.Key)}={Text(record.Value)}");
        }

        Print($"{node.Id} {EpochText.Lower(replica.Raft.Role)} {EpochText.Of(replica.Registers.Epoch)} "
            + $"applied={replica.LastApplied} [{string.Join(' ', records)}] waiting={replica.Admission.Count}");
    }
}
