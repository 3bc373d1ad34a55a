using System.Net;
using Flotilla.Testing.Records;

namespace Flotilla.Testing.Machines;

/// <summary>A computer of a <see cref="SimulatedWorld"/>: what outlasts its processes, and the faults that it can have.</summary>
public sealed class SimulatedHost
{
    private readonly List<Action> _hung = [];
    private int _lastProcess = 100;

    internal SimulatedHost(SimulatedWorld world, string name) => (World, Name) = (world, name);

    /// <summary>The simulated world that the host belongs to.</summary>
    public SimulatedWorld World { get; }

    /// <summary>The host's name.</summary>
    public string Name { get; }

    /// <summary>The host's address. Change it only while no process runs.</summary>
    public required IPAddress Address { get; set; }

    /// <summary>The host's disk. Every directory that a process opens is the root of it.</summary>
    public SimulatedDisk Disk { get; set; } = NewDisk();

    /// <inheritdoc cref="SimulatedRecordDisk.Shrinks"/>
    public bool ShrinksRecords { get; set; }

    /// <summary>The records that a process has opened last.</summary>
    public SimulatedRecordDisk? Records { get; internal set; }

    /// <summary>The lines of the host's log files, by path.</summary>
    public Dictionary<string, List<string>> Logs { get; } = new(StringComparer.Ordinal);

    /// <summary>How far its wall clock is ahead.</summary>
    public TimeSpan ClockOffset { get; set; }

    /// <summary>The longest time that a disk operation takes. The shortest is a tenth.</summary>
    public TimeSpan DiskTime { get; set; } = TimeSpan.FromMilliseconds(1);

    /// <summary>The longest time that work waits for a thread.</summary>
    public TimeSpan LoopLag { get; set; } = TimeSpan.FromMicroseconds(50);

    /// <summary>The limit of each process's heap.</summary>
    public long HeapBytes { get; set; } = 4L << 30;

    /// <summary>How many files and sockets a process believes that it may open.</summary>
    public long MaxOpenFiles { get; set; } = 1 << 16;

    /// <summary>The bytes of each heap besides the records.</summary>
    public long OtherBytes { get; set; } = 8 << 20;

    /// <summary>The share of the CPUs that each process uses, from 0 to 1.</summary>
    public double Load { get; set; }

    /// <summary>Whether the host has no power, so it answers no packet. The next <see cref="Start"/> turns it on.</summary>
    public bool IsOff { get; private set; }

    /// <summary>The log's writer, snapshots and a start wait for the disk, until this is false again.</summary>
    public bool DiskHangs
    {
        get;
        set
        {
            field = value;
            Retry();
        }
    }

    /// <summary>The processes that run.</summary>
    internal List<SimulatedProcess> Processes { get; } = [];

    /// <summary>An empty disk of 100 GiB.</summary>
    public static SimulatedDisk NewDisk() => new() { CapacityBytes = 100L << 30 };

    /// <summary>Starts a process.</summary>
    public SimulatedProcess Start()
    {
        IsOff = false;
        World.Network.Resume();
        Processes.Add(new SimulatedProcess(this, ++_lastProcess));
        return Processes[^1];
    }

    /// <summary>Kills its processes without a word to their peers, and loses any part of what was not synced.</summary>
    public void LosePower()
    {
        IsOff = true;
        Array.ForEach([.. Processes], static process => process.Kill());
        Disk.Crash((ulong)World.Random.NextInt64());
    }

    /// <inheritdoc/>
    public override string ToString() => Name;

    /// <summary>Runs work of a process after the time that the disk takes.</summary>
    internal void AfterDisk(SimulatedProcess process, Action work)
    {
        var longestUs = (long)DiskTime.TotalMicroseconds;
        process.After(World.Random.NextInt64(longestUs / 10, longestUs + 1), () =>
        {
            if (DiskHangs && !process.IsDead)
            {
                _hung.Add(() => AfterDisk(process, work));
            }
            else
            {
                work();
            }
        });
    }

    /// <summary>Makes all waiting disk operations check again whether the disk still hangs for them.</summary>
    internal void Retry()
    {
        _hung.ForEach(static retry => retry());
        _hung.Clear();
    }
}
