namespace Flotilla.Machines.Memory;

/// <summary>Measures the memory of a node. One thread at a time.</summary>
public interface IMemoryMeter
{
    /// <summary>The RAM of the whole process at the last <see cref="Divide"/>; 0 if it is unknown.</summary>
    long ResidentBytes { get; }

    /// <summary>The bytes in use on the heap, without garbage.</summary>
    long Read();

    /// <summary>Starts a garbage collection, if it may reduce the result of <see cref="Read"/>.</summary>
    void Collect();

    /// <summary>Recomputes the memory accounts, and limits the heap to what the cache and the program leave.</summary>
    /// <param name="slabBytes">The RAM that the cache takes outside the heap.</param>
    MemoryAccounts Divide(long slabBytes);
}
