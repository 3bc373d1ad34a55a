namespace Flotilla.Server.Requests;

/// <summary>
/// Admission control for one listener. It counts the requests in flight and reserves memory for them, so that the listener can refuse
/// requests under overload instead of queueing them without bound. Thread-safe.
/// </summary>
internal sealed class Intake(RequestLimits limits)
{
    private int _inFlight;

    /// <summary>Requests under way.</summary>
    public int InFlight => Volatile.Read(ref _inFlight);

    /// <summary>Bytes of all requests and answers under way, of the process's other listeners too.</summary>
    public long HeldBytes => limits.Memory.Held;

    /// <summary>Counts a new request. Dispose its permit when the answer was sent.</summary>
    public Permit Enter()
    {
        Interlocked.Increment(ref _inFlight);
        return new Permit(this);
    }

    /// <summary>Stops counting a request that may be idle for a long time, until <see cref="Resume"/> is called.</summary>
    public void Pause() => Interlocked.Decrement(ref _inFlight);

    /// <summary>Counts a paused request as in flight again.</summary>
    public void Resume() => Interlocked.Increment(ref _inFlight);

    /// <summary>
    /// The permit of one request, with its reserved memory. Not thread-safe. This is a mutable struct, so do not copy it.
    /// </summary>
    internal struct Permit(Intake intake) : IDisposable
    {
        /// <summary>Whether this request may run: the number of requests in flight, including this one, is within the limit.</summary>
        public readonly bool IsFree => intake.InFlight <= intake.Limits.MaxInFlight;

        /// <summary>The reserved bytes.</summary>
        public long Bytes { get; private set; }

        /// <summary>
        /// Raises the memory that is reserved for the request or its answer to a total. False, and without effect, if there is no memory.
        /// </summary>
        /// <param name="bytes">The total.</param>
        /// <param name="isForWatch">True for the unsent events of a watch. On failure, its client must be disconnected.</param>
        public bool TryHold(long bytes, bool isForWatch = false)
        {
            var memory = intake.Limits.Memory;
            if (bytes <= Bytes)
            {
                return true;
            }

            var isReserved = isForWatch ? memory.TryTakeForStalled(bytes - Bytes) : memory.TryTake(bytes - Bytes);
            if (isReserved)
            {
                Bytes = bytes;
            }

            return isReserved;
        }

        /// <summary>Like <see cref="TryHold"/>, but fails if all clients together would then hold more than <c>limit</c> bytes.</summary>
        public bool TryHoldWithin(long bytes, long limit)
        {
            if (bytes > Bytes && !intake.Limits.Memory.TryTake(bytes - Bytes, limit))
            {
                return false;
            }

            Bytes = Math.Max(bytes, Bytes);
            return true;
        }

        /// <summary>
        /// Marks the reserved bytes as waiting for the client to read, until the result is disposed. Null if no bytes are reserved.
        /// </summary>
        public readonly IDisposable? AwaitClient(Action disconnect) =>
            Bytes is > 0 and var bytes ? intake.Limits.Memory.AwaitClient(() => bytes, disconnect) : null;

        /// <inheritdoc cref="Intake.Pause"/>
        public readonly void Pause() => intake.Pause();

        /// <inheritdoc cref="Intake.Resume"/>
        public readonly void Resume() => intake.Resume();

        /// <inheritdoc/>
        public void Dispose()
        {
            Interlocked.Decrement(ref intake._inFlight);
            Release();
        }

        /// <summary>Releases the reserved bytes.</summary>
        public void Release()
        {
            if (Bytes != 0)
            {
                intake.Limits.Memory.Return(Bytes);
                Bytes = 0;
            }
        }
    }

    private RequestLimits Limits => limits;
}
