using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Moves;

/// <summary>The move of one slot, a millisecond at a time, with a model of what clients have written.</summary>
internal sealed class BusyMove
{
    public const int Records = 2000;

    public static readonly MoveOptions Options = new()
    {
        ChunkBytes = 500,
        Window = 2,
        EarlyRoundMs = 2,
        MaxBacklogBytes = 4000,
        RetryMs = 20,
        SmallRestBytes = 500,
    };

    private readonly SortedDictionary<int, string> _model = [];
    private readonly Shard _target = new(2, Options, []);
    private readonly List<MoveMessage> _underWay = [];
    private Instant _now = new(1_000_000);
    private int _writes;

    public BusyMove(int valueBytes = 20)
    {
        Source.Machine.Level = FormatLevel.Newest;
        _target.Machine.Level = FormatLevel.Newest;
        Write(Enumerable.Range(0, Records), valueBytes);
        Take(new ShardLogEntry.Begin(Source.Group, _target.Id, _target.Group, Source.Machine.Ownership.Slots));
    }

    public Shard Source { get; } = new(1, Options, [Slot.Of(Key(0))]);

    /// <summary>The source's allowance in each step.</summary>
    public long Allowance { get; set; } = 1 << 20;

    /// <summary>The target's allowance in each step. Its leader is on another node.</summary>
    public long TargetAllowance { get; set; } = 1 << 20;

    /// <summary>The target's answers are lost.</summary>
    public bool LosesAnswers { get; set; }

    /// <summary>The target takes chunks; see <see cref="MoveDriver.HasMemory"/>.</summary>
    public bool TargetHasMemory
    {
        get => _target.Driver!.HasMemory;
        set => _target.Driver!.HasMemory = value;
    }

    /// <summary>The items of all chunks so far.</summary>
    public List<ChunkItem> Sent { get; } = [];

    public bool HasArrived => _target.Machine.Ownership.Slots.Count > 0;

    /// <summary>A leader would propose a client's write.</summary>
    public bool TakesWrites => !HasArrived && Source.Machine.Ownership.Frozen.IsEmpty && !Source.Driver!.HoldsWrites;

    public static byte[] Key(int number) => B($"{{a}}{number:D7}");

    public void Write(IEnumerable<int> numbers, int valueBytes = 20)
    {
        var puts = new List<Command>();
        foreach (var number in numbers)
        {
            _model[number] = $"{_writes++}".PadLeft(valueBytes);
            puts.Add(Command.Put(Key(number), B(_model[number])));
        }

        Commit(Source, CommandCodec.Encode(1000, [.. puts]));
    }

    public void Delete(int number)
    {
        _model.Remove(number);
        Commit(Source, CommandCodec.Encode(1000, [Command.Delete(Key(number))]));
    }

    /// <summary>Puts a step into the source's log.</summary>
    public void Take(ShardLogEntry step) => Commit(Source, ShardLogCodec.Encode(1000, step));

    public void LoseMessages() => _underWay.Clear();

    public void Step(int times = 1)
    {
        for (; times > 0; times--)
        {
            _now = _now.PlusMs(1);
            foreach (var message in _underWay)
            {
                _target.Driver!.Receive(message is MoveMessage.Data data ? data with { IsFromOtherNode = true } : message);
            }

            _underWay.Clear();
            var answers = Drive(_target, TargetAllowance);
            if (!LosesAnswers)
            {
                answers.ForEach(Source.Driver!.Receive);
            }

            _underWay.AddRange(Drive(Source, Allowance));
            Sent.AddRange(_underWay.OfType<MoveMessage.Data>().SelectMany(static data => Chunk.Read(data.Items)));
        }
    }

    /// <summary>Steps until the slot has arrived with the model's records.</summary>
    /// <param name="steps">The most steps.</param>
    /// <param name="clients">Called before each step in which the source takes writes.</param>
    public void ArrivesWithin(int steps, Action? clients = null)
    {
        for (; steps > 0 && !HasArrived; steps--)
        {
            if (TakesWrites)
            {
                clients?.Invoke();
            }

            Step();
        }

        Assert.True(HasArrived, "The slot has not arrived.");
        var records = _target.Machine.Records;
        Assert.Equal(_model.Count, records.Count);
        Assert.All(_model, one => Assert.Equal(one.Value, records.TryGet(Key(one.Key), out var record) ? Text(record.Value) : ""));
    }

    private static void Commit(Shard shard, byte[] payload)
    {
        shard.Propose(payload);
        shard.Commit();
    }

    private List<MoveMessage> Drive(Shard shard, long allowance)
    {
        var output = new MoveOutput();
        shard.Driver!.Step(shard.Machine, _now, allowance, output);
        output.Steps.ForEach(step => Commit(shard, ShardLogCodec.Encode(1000, step)));
        return output.Messages.ConvertAll(static sent => sent.Message);
    }
}
