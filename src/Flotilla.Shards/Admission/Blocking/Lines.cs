using System.Runtime.InteropServices;
using Flotilla.Data;
using Flotilla.Shards.Apply;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Records;

namespace Flotilla.Shards.Admission.Blocking;

/// <summary>The lines of a leader. It hears of every change of a record, and reads only the keys that have changed.</summary>
internal sealed class Lines : IKeyListener
{
    private const int WorkOfRefresh = 1024;

    private readonly Dictionary<ReadOnlyMemory<byte>, List<Line>> _byKey = new(SameBytes.Instance);
    private readonly Queue<Line> _unknown = [];
    private readonly List<Line> _postponed = [];
    private byte[] _key = []; // Has room for the longest key of a line.

    /// <summary><see cref="Refresh"/> has work.</summary>
    public bool IsDue => _unknown.Count > 0;

    public void Join(Waiter waiter)
    {
        for (var number = 0; number < waiter.Command.Keys.Count; number++)
        {
            var key = waiter.KeyOf(number).ToArray();
            var lines = CollectionsMarshal.GetValueRefOrAddDefault(_byKey, key, out _) ??= [];
            if (lines.Find(one => one.IsFor(waiter)) is not { } line)
            {
                lines.Add(line = new Line(key, waiter.Command.Type, waiter.Group));
                _unknown.Enqueue(line);
                _key = _key.Length < key.Length ? new byte[key.Length] : _key;
            }

            line.Waiters.Add(waiter);
            waiter.Lines.Add(line);
        }
    }

    public void Leave(Waiter waiter)
    {
        foreach (var line in waiter.Lines)
        {
            if (line.Waiters.Remove(waiter) && line.Waiters.Count == 0 && _byKey[line.Key].Remove(line) && _byKey[line.Key].Count == 0)
            {
                _byKey.Remove(line.Key);
            }
        }
    }

    /// <summary>A record is written or removed.</summary>
    public void Note(ReadOnlySpan<byte> key)
    {
        if (_byKey.Count > 0 && key.TryCopyTo(_key) && _byKey.TryGetValue(_key.AsMemory(0, key.Length), out var lines))
        {
            lines.ForEach(Forget);
        }
    }

    /// <summary>Has the next <see cref="Refresh"/> return a line.</summary>
    public void Forget(Line line)
    {
        if (line.IsKnown)
        {
            line.IsKnown = false;
            _unknown.Enqueue(line);
        }
    }

    /// <summary>Looks that have failed may succeed now.</summary>
    public void Retry()
    {
        _postponed.ForEach(_unknown.Enqueue);
        _postponed.Clear();
    }

    /// <summary>Reads keys that have changed, within a budget of <see cref="Work"/>, and returns their lines.</summary>
    public List<Line> Refresh(StateMachine machine, int budget)
    {
        var known = new List<Line>();
        for (; budget > 0 && _unknown.TryDequeue(out var line); budget -= WorkOfRefresh)
        {
            if (line.Waiters.Count > 0)
            {
                (line.TryRefresh(machine, ref budget) ? known : _postponed).Add(line);
            }
        }

        return known;
    }
}
