using System.Runtime.InteropServices;
using Flotilla.Machines.Disk;

namespace Flotilla.Machines.RocksDb;

/// <summary>Listens to the errors of RocksDB's own threads, and makes it repeat a compaction that has failed. Thread-safe.</summary>
/// <remarks>
/// <list type="number">
/// <item>RocksDB recovers only from a full disk. It keeps any other error until it is opened anew, and refuses every ingestion.</item>
/// <item>A compaction that fails before it writes the <c>MANIFEST</c> has changed nothing, and its files are deleted. So its error is
/// cleared, even that of a sync. RocksDB starts it again after a second, with new files. On a full disk it then waits at
/// the <see cref="CompactionGuard"/>.</item>
/// <item>Damage and errors of the <c>MANIFEST</c> stay, since a repeated sync may report success for lost data (hazard 9).</item>
/// </list>
/// </remarks>
internal sealed unsafe class BackgroundErrors(string folder, CompactionGuard guard)
{
    /// <summary>RocksDB's <c>BackgroundErrorReason::kCompaction</c>.</summary>
    private const uint InCompaction = 1;

    private readonly string _folder = folder;
    private readonly CompactionGuard _guard = guard;

    /// <summary>Why the last compaction has failed; null if it has succeeded.</summary>
    public IOException? OfCompaction { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>RocksDB keeps an error that no retry removes.</summary>
    public bool IsStopped { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>Listens to the database that is opened with these options.</summary>
    public void Listen(RocksHandle options)
    {
        // RocksDB needs a callback for every event. C's calling convention lets one empty function serve for the unused ones.
        delegate* unmanaged<void> ignore = &Ignore;
        var state = GCHandle.ToIntPtr(GCHandle.Alloc(this));
        var listener = Rocks.CreateListener(
            state, &Destroy, ignore, ignore, &CompactionBegins, &CompactionEnded, ignore, ignore, ignore, &Failed, ignore, ignore);
        Rocks.AddListener(options, listener);
    }

    private static BackgroundErrors Of(nint state) => (BackgroundErrors)GCHandle.FromIntPtr(state).Target!;

    private static string[] InputsOf(nint compaction)
    {
        var inputs = new string[Rocks.CountInputs(compaction)];
        for (var i = 0; i < inputs.Length; i++)
        {
            inputs[i] = Marshal.PtrToStringUTF8(Rocks.InputAt(compaction, i, out var bytes), (int)bytes);
        }

        return inputs;
    }

    [UnmanagedCallersOnly]
    private static void Ignore()
    {
    }

    [UnmanagedCallersOnly]
    private static void Destroy(nint state) => GCHandle.FromIntPtr(state).Free();

    [UnmanagedCallersOnly]
    private static void CompactionBegins(nint state, nint database, nint compaction) =>
        Of(state)._guard.WaitToBegin(InputsOf(compaction));

    [UnmanagedCallersOnly]
    private static void CompactionEnded(nint state, nint database, nint compaction)
    {
        Of(state)._guard.NoteEnded(InputsOf(compaction));
        nint error = 0;
        Rocks.GetCompactionError(compaction, ref error);
        if (error == 0)
        {
            Of(state).OfCompaction = null;
            Of(state)._guard.StopHoldingBack();
        }

        Rocks.Free(error);
    }

    [UnmanagedCallersOnly]
    private static void Failed(nint state, uint reason, nint status)
    {
        var errors = Of(state);
        nint error = 0;
        Rocks.GetStatusError(status, ref error);
        if (RocksErrors.Take(error, errors._folder) is not { } failure)
        {
            return;
        }

        if (reason != InCompaction || failure is DamagedRecordsException || RocksErrors.IsOfManifest(failure))
        {
            errors.IsStopped = true;
            return;
        }

        // Clear the error inside RocksDB, so that it repeats the compaction.
        errors.OfCompaction = failure;
        Rocks.ResetStatus(status);
        if (failure.HResult == NoSpace.DiskFull)
        {
            errors._guard.HoldBack();
        }
    }
}
