<?php
function expect($got, $wanted): void
{
    if ($got !== $wanted) {
        throw new Exception(sprintf('got %.300s, expected %.300s', var_export($got, true), var_export($wanted, true)));
    }
}
