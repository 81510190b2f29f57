"""Write the sentences that the player shows beside an animation, in plain words for beginners."""
