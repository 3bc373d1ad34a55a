using System.Collections;
using System.Numerics;

namespace Flotilla.Topology;

/// <summary>The slots of a <see cref="SlotSet"/>, in order. Fast for frequent loops over thousands of slots.</summary>
public sealed class SlotSequence : IEnumerable<Slot>
{
    private readonly ulong[] _bits;

    internal SlotSequence(ulong[] bits) => _bits = bits;

    /// <summary>Enumerates from the lowest slot on.</summary>
    public Enumerator GetEnumerator() => new(_bits);

    /// <inheritdoc/>
    IEnumerator<Slot> IEnumerable<Slot>.GetEnumerator() => GetEnumerator();

    /// <inheritdoc/>
    IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();

    /// <summary>A position in the sequence. Not thread-safe.</summary>
    public struct Enumerator : IEnumerator<Slot>
    {
        private readonly ulong[] _bits;
        private int _wordIndex = -1; // The index of the current 64-bit word; -1 before the first.
        private ulong _remainingBits; // The bits of the current word that were not returned yet.

        internal Enumerator(ulong[] bits) => _bits = bits;

        /// <inheritdoc/>
        public Slot Current { get; private set; }

        /// <inheritdoc/>
        readonly object IEnumerator.Current => Current;

        /// <inheritdoc/>
        public bool MoveNext()
        {
            while (_remainingBits == 0)
            {
                if (_wordIndex + 1 == _bits.Length)
                {
                    return false;
                }

                _wordIndex++;
                _remainingBits = _bits[_wordIndex];
            }

            Current = new Slot((ushort)((_wordIndex * 64) + BitOperations.TrailingZeroCount(_remainingBits)));
            _remainingBits &= _remainingBits - 1; // Clears the lowest set bit.
            return true;
        }

        /// <inheritdoc/>
        public void Reset() => (_wordIndex, _remainingBits) = (-1, 0);

        /// <inheritdoc/>
        public readonly void Dispose()
        {
            // There is nothing to release.
        }
    }
}
